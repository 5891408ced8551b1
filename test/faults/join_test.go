package faults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// A repeated berthd join changes nothing, while berthd runs. The command succeeds only on a host that is what the
// token would make it.
func TestJoinTwice(t *testing.T) {
	tr := newHosts(t, 3, 3)
	ctx, server, worker, outsider := t.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1], tr.rack.Hosts[2]
	for _, h := range []*hosts.Host{server, outsider} {
		tr.must(nil, h.Start())
		tr.must(nil, h.WaitReady(ctx))
	}
	newToken := func(of *hosts.Host, role string) (file string) {
		t.Helper()
		token, err := of.Client().CreateJoinToken(ctx, model.CreateJoinTokenRequest{Role: role, Uses: 1})
		tr.must(nil, err)
		file = filepath.Join(t.TempDir(), "token")
		tr.must(nil, os.WriteFile(file, []byte(token.Token+"\n"), 0o600))
		return file
	}
	join := func(h, to *hosts.Host, file string, succeeds bool, want string) {
		t.Helper()
		out, err := h.Berthd(ctx, "join", to.Address()+":7181", "--token-file", file)
		if err != nil {
			out = err.Error()
		}
		if (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Errorf("berthd join on %s: %q, want success %t and %q", h.Name, out, succeeds, want)
		}
	}
	first, second := newToken(server, model.NodeWorker), newToken(server, model.NodeWorker)
	oldVersion := filepath.Join(worker.Data(), "version.json") // as after the first start of a package
	tr.must(nil, os.MkdirAll(worker.Data(), 0o700))
	tr.must(nil, os.WriteFile(oldVersion, []byte(`{"cluster_version": 1}`), 0o600))
	join(worker, server, first, true, "Joined cluster berth as a worker")
	if _, err := os.Stat(oldVersion); err == nil {
		t.Error("the host keeps the cluster version of its old cluster, which can prevent a rollback")
	}
	tr.must(nil, worker.Start())
	for _, file := range []string{first, second} { // used up, and unused
		join(worker, server, file, true, "Already joined cluster berth as worker host-2")
	}
	if out, err := server.Berth(ctx, "admin", "cluster", "token", "ls"); err != nil || strings.Count(out, "used up") != 1 {
		t.Errorf("the second token is used: %s, %v", out, err)
	}
	forServer := newToken(server, model.NodeServer)
	join(server, server, forServer, true, "Already joined")
	join(worker, server, forServer, false, "the token is for a server")
	join(worker, outsider, newToken(outsider, model.NodeWorker), false, "the token is for a different cluster")

	tr.must(nil, outsider.Stop())
	join(worker, outsider, first, true, "Already joined the cluster as a worker") // no server answers
	tr.must(nil, worker.Stop())
	tr.must(server.Berth(ctx, "admin", "node", "remove", worker.Name, "--yes"))
	join(worker, server, second, false, "was removed from this cluster")
}
