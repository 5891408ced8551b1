package remoteapi

import (
	"context"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/programs"
	"berth/test/support/tier"
)

// A user reaches the API of real daemons: directly on a server, through a worker with an API
// key, and after a login from another host.
func TestAccessFromOtherHosts(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	bin := t.TempDir()
	if err := programs.Build(bin, programs.All); err != nil {
		t.Fatal(err)
	}
	t.Setenv("BERTH_TLS_API", "true")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	rack, err := hosts.New(ctx, hosts.Config{Bin: bin, ServersOnly: 2}, 2)
	if rack == nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, h := range rack.Hosts {
			if t.Failed() {
				t.Logf("log of %s:\n%s", h.Name, h.Log())
			}
		}
		if err := rack.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	server, worker := rack.Hosts[0], rack.Hosts[1]
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	if err := server.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if err := rack.Join(ctx, server, model.NodeWorker, []*hosts.Host{worker}, func(*hosts.Host, string) {}); err != nil {
		t.Fatal(err)
	}
	key := "" // root
	says := func(h *hosts.Host, want string, args ...string) string {
		t.Helper()
		out := ""
		if err := hosts.Eventually(ctx, func(ctx context.Context) (err error) { out, err = h.BerthWithKey(ctx, key, args...); return err }); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out, want) {
			t.Errorf("berth %s on %s says\n%s\nwant %q", strings.Join(args, " "), h.Name, out, want)
		}
		return out
	}
	says(worker, " worker (berthd", "status")
	if out, err := worker.Berth(ctx, "admin", "node", "ls"); err == nil || !strings.Contains(err.Error(), "BERTH_TOKEN") {
		t.Errorf("a worker without a key says %s, %v", out, err)
	}
	status := says(server, "berth login "+server.Address()+":7181 --ca-hash ", "status")
	_, hash, _ := strings.Cut(status, "--ca-hash ")
	hash, _, _ = strings.Cut(hash, "\n")

	key = says(server, "berth_", "key", "create", "--admin")
	says(worker, server.Name, "admin", "node", "ls")
	says(worker, "https://"+server.Address()+":7181", "login", server.Address(), "--ca-hash", hash)
}
