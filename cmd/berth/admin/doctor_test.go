package admin

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"berth/cmd/berth/local"
	"berth/test/support/testenv"
)

// TestDoctorOnWorker checks that berth admin doctor describes the worker on which it runs, and not the server to which
// the worker passes requests with an API key.
func TestDoctorOnWorker(t *testing.T) {
	t.Setenv("BERTH_TOKEN", "berth_x_y")
	socket := filepath.Join(testenv.SocketDir(t), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Header.Get("Authorization") != "" {
			_, _ = io.WriteString(w, `{"server":"s1","version":"of the server"}`)
			return
		}
		_, _ = io.WriteString(w, `{"server":"w1","role":"worker","version":"1.0","warnings":[{"code":"no_server","message":"no server can be reached"},
			{"code":"hardware_waiting","command":"accept"},{"code":"gang_network","message":"ib0 is faster"},{"code":"node_check","message":"old kernel"}]}`)
	}))
	server.Listener = l
	server.Start()
	defer server.Close()
	d, err := askDaemon(local.ProcessEnv(), socket)(t.Context())
	if err != nil || !d.IsWorker || d.Version != "1.0" || d.Message != "no server can be reached" ||
		d.AcceptCommand != "accept" || d.GangNetworkProblem.Message != "ib0 is faster" {
		t.Errorf("%+v, %v", d, err)
	}
}
