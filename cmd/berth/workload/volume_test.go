package workload

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"berth/api/client"
	"berth/cmd/berth/local"
	"berth/model"
	"berth/test/support/memnet"
)

func TestPathsInBackups(t *testing.T) {
	for text, want := range map[string]copyPath{
		"nb@tuesday:a:b": {"nb@tuesday", "a:b"}, "nb@2026-12-29:10": {"nb@2026-12-29", "10"}, "nb@2026-12-29T14:30:/a": {"nb@2026-12-29T14:30", "/a"},
		"nb@tue 9:00:05:": {"nb@tue 9:00:05", ""}, "nb@14:30:01.txt": {"nb@14:30", "01.txt"}, "nb@1.5h:a": {"nb@1.5h", "a"},
		"nb@2026-12-29T14:30:00+01:00:a": {"nb@2026-12-29T14:30:00+01:00", "a"}, "logo@2x.png": {"", "logo@2x.png"}, "nb:a@1:30": {"nb", "a@1:30"},
	} {
		if got := parseCopyPath(local.ProcessEnv(), text); got != want {
			t.Errorf("%s is %#v, want %#v", text, got, want)
		}
	}
}

func TestOnlyAMoveExtendsTheDefaultTimeout(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		network.Place("laptop", netip.MustParseAddr("192.0.2.2"))
		succeeds := func(reason string, timeout time.Duration) bool {
			start := time.Now()
			l, _ := network.Listen("192.0.2.1:80")
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				inst := model.Instance{ID: "nb", Desired: model.DesiredRunning, Status: model.StatusPending, Reason: reason}
				if time.Sleep(20 * time.Second); time.Since(start) > 3*defaultWait {
					inst.Status = model.StatusRunning
				}
				json.NewEncoder(w).Encode(inst)
			})}
			go server.Serve(l)
			defer server.Close()
			cl, _ := client.New(client.Options{DialSocket: func(ctx context.Context) (net.Conn, error) { return network.Dial(ctx, "laptop", "192.0.2.1:80") }})
			defer cl.Close()
			_, err := waitThroughMove(t.Context(), cl, "nb", "running", timeout, func(*model.Instance) {})
			return err == nil
		}
		if !succeeds(model.ReasonVolumeIncoming, defaultWait) {
			t.Error("the wait has ended during a move")
		}
		if succeeds(model.ReasonVolumeIncoming, time.Minute) || succeeds(model.ReasonPulling, defaultWait) {
			t.Error("the timeout was ignored")
		}
	})
}
