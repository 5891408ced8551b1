package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
)

// TestLostServersComeBack recovers one of three servers and then starts the other two with their old data, as systemd
// does when the power returns. In every order the old servers must stop, and the recovered server must keep its data.
func TestLostServersComeBack(t *testing.T) {
	tr := newHosts(t, servers, servers)
	ctx, left, gone := tr.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1:servers]
	if err := tr.rack.FormCluster(ctx, servers); err != nil {
		t.Fatal(err)
	}
	tr.createWorkspace(left, "before")
	for _, h := range tr.rack.Hosts {
		h.Kill()
	}
	var oldData []func()
	for _, h := range gone {
		oldData = append(oldData, saveRaftData(t, h))
	}
	if _, err := left.Berthd(ctx, "recover", "--yes"); err != nil {
		t.Fatal(err)
	}
	tr.must(nil, left.Start())
	tr.createWorkspace(left, "after-recovery")

	for _, order := range []struct {
		name  string
		start func()
	}{
		{"one after the other", func() {
			tr.must(nil, gone[0].Start())
			tr.awaitEnd(gone[0], left)
			tr.must(nil, gone[1].Start())
		}},
		{"all at the same time", func() {
			left.Kill()
			for _, h := range tr.rack.Hosts {
				tr.must(nil, h.Start())
			}
		}},
		{"the old servers first", func() {
			left.Kill()
			for _, h := range gone {
				tr.must(nil, h.Start())
			}
			tr.createWorkspace(gone[1], "lost") // no server can know of the recovery yet
			tr.must(nil, left.Start())
		}},
	} {
		t.Run(order.name, func(t *testing.T) {
			for _, restore := range oldData {
				restore()
			}
			order.start()
			for _, h := range gone {
				tr.awaitEnd(h, left)
			}
			tr.createWorkspace(left, "later-"+strings.ReplaceAll(order.name, " ", "-"))
			if w, err := left.Client().Workspaces.Get(ctx, "after-recovery"); err != nil || w.Slug != "after-recovery" {
				t.Errorf("the acknowledged workspace: %+v, %v", w, err)
			}
			if _, err := left.Client().Workspaces.Get(ctx, "lost"); model.CodeOf(err) != model.CodeNotFound {
				t.Errorf("the recovered server has a workspace of the old servers: %v", err)
			}
			tr.checkStatus(left, gone)
		})
	}
	// The old servers were removed from the cluster, which they can't know either.
	for i, h := range gone {
		tr.removeNode(left, h)
		oldData[i]()
	}
	for _, h := range gone {
		tr.must(nil, h.Start())
	}
	for _, h := range gone {
		tr.awaitEnd(h, left)
	}
	// Also without the recovered server, the old servers don't start again.
	left.Kill()
	for _, h := range gone {
		tr.must(nil, h.Start())
		tr.awaitEnd(h, left)
	}
}

// removeNode removes a lost host from the cluster.
func (tr *faultTest) removeNode(at, lost *hosts.Host) {
	tr.Helper()
	if err := hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		if _, err := at.Berth(ctx, "admin", "node", "fence", lost.Name, "--yes"); err != nil {
			return err
		}
		_, err := at.Berth(ctx, "admin", "node", "remove", lost.Name, "--yes")
		return err
	}); err != nil {
		tr.Fatal(err)
	}
}

// saveRaftData copies the files of a stopped server that say to which cluster it belongs. restore brings them back.
func saveRaftData(t *testing.T, h *hosts.Host) (restore func()) {
	saved, files := t.TempDir(), []string{"raft", "cluster.json", "node.pem"}
	for _, name := range files {
		if out, err := exec.Command("cp", "-a", filepath.Join(h.Data(), name), saved).CombinedOutput(); err != nil {
			t.Fatalf("save the data of %s: %v: %s", h.Name, err, out)
		}
	}
	return func() {
		for _, name := range files {
			if err := os.RemoveAll(filepath.Join(h.Data(), name)); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("cp", "-a", filepath.Join(saved, name), h.Data()).CombinedOutput(); err != nil {
				t.Fatalf("restore the data of %s: %v: %s", h.Name, err, out)
			}
		}
	}
}

// createWorkspace creates a workspace as soon as a server accepts writes.
func (tr *faultTest) createWorkspace(at *hosts.Host, slug string) {
	tr.Helper()
	if err := hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		_, err := at.Client().Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: slug})
		if model.CodeOf(err) == model.CodeConflict { // the answer to an earlier attempt was lost
			err = nil
		}
		return err
	}); err != nil {
		tr.Fatalf("create workspace %s on %s: %v", slug, at.Name, err)
	}
}

// awaitEnd waits until an old server has ended, and checks that its log says what to do.
func (tr *faultTest) awaitEnd(old, recovered *hosts.Host) {
	tr.Helper()
	end := time.Now().Add(time.Minute)
	for ; old.IsRunning(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			tr.Fatalf("%s goes on with its old data", old.Name)
		}
	}
	if advice := fmt.Sprintf("On %s, run: berthd rejoin %s:7181", old.Name, recovered.Address()); !strings.Contains(lastLines(old.Log(), 3), advice) {
		tr.Errorf("%s ended without %q", old.Name, advice)
	}
}

// checkStatus checks that berth admin cluster status says on the recovered server what to do with the old servers.
func (tr *faultTest) checkStatus(recovered *hosts.Host, gone []*hosts.Host) {
	tr.Helper()
	out, err := recovered.Berth(tr.Context(), "admin", "cluster", "status")
	if err != nil {
		tr.Fatal(err)
	}
	tr.Log(out)
	for _, h := range gone {
		if !strings.Contains(out, "On "+h.Name+", run: berthd rejoin") {
			tr.Errorf("berth admin cluster status doesn't say what to do with %s:\n%s", h.Name, out)
		}
	}
}
