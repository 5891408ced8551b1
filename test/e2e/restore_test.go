package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestRestoreASnapshot checks that a restore touches no container. A run in the snapshot
// continues with the same process, also after a restart of the daemon. Containers that the
// snapshot doesn't know stay in quarantine with their GPUs until an operator ends the
// containers or, if the instance is known, adopts them.
func TestRestoreASnapshot(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Create("known", "demo")
	known := d.WaitFor("known", "running")
	d.Create("stopped", "demo")
	d.WaitFor("stopped", "running")
	d.Run("stop", "stopped", "--wait")
	file := filepath.Join(d.Dir, "state.snapshot")
	if out := d.Run("admin", "cluster", "snapshot", "save", file); !strings.Contains(out, "2 instances, 1 unfinished run") {
		t.Errorf("save: %s", out)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file: %v, %v", info, err)
	}
	d.Create("later", "demo")
	later := d.WaitFor("later", "running")
	d.Run("start", "stopped")
	started := d.WaitFor("stopped", "running")
	pids := []int{pid(t, known.Run), pid(t, later.Run), pid(t, started.Run)}

	if r := d.RunWithInput("", "admin", "cluster", "snapshot", "restore", file); r.Code != 2 ||
		!strings.Contains(r.Stderr, "later on ") || !strings.Contains(r.Stderr, "add --yes") {
		t.Errorf("without a terminal: code %d, %s", r.Code, r.Stderr)
	}
	plan := testdaemon.RunJSON[model.RestoreResult](d.Daemon, "admin", "cluster", "snapshot", "restore", file, "--dry-run")
	if plan.Applied || fmt.Sprint(plan.LostInstances) != "[default/later]" || len(plan.Quarantined) != 2 {
		t.Errorf("the plan: %+v", plan)
	}
	d.Run("admin", "cluster", "snapshot", "restore", file, "--yes")

	left := func(ctx context.Context) error {
		nodes, err := d.Client.Nodes.List(ctx, client.ListOptions{})
		if err != nil {
			return err
		}
		n := nodes.Items[0]
		if !n.Ready || len(n.Orphans) != 2 || n.Orphans[0].Container != later.Run ||
			n.Orphans[0].Reason != "earlier_incarnation" || n.Orphans[1].Container != started.Run {
			return fmt.Errorf("ready %v (%s), in quarantine %+v", n.Ready, n.Message, n.Orphans)
		}
		return nil
	}
	for _, after := range []string{"the restore", "a restart"} {
		d.Eventually("the containers of later runs are in quarantine after "+after, left)
		if now := d.WaitFor("known", "running"); now.Run != known.Run {
			t.Errorf("after %s the known instance has run %s, not %s", after, now.Run, known.Run)
		}
		if now := []int{pid(t, known.Run), pid(t, later.Run), pid(t, started.Run)}; fmt.Sprint(now) != fmt.Sprint(pids) {
			t.Errorf("after %s the processes are %v, not %v", after, now, pids)
		}
		if after == "the restore" {
			d.Kill()
			d.Up()
		}
	}
	node := d.Run("admin", "node", "ls", "-o", "name")
	if out := d.RunWithInput("", "admin", "node", "adopt", strings.TrimSpace(node), later.Run); out.Code != 5 ||
		!strings.Contains(out.Stderr, "its instance no longer exists") {
		t.Errorf("the adoption of an unknown instance's container: %+v", out)
	}
	d.Run("admin", "node", "adopt", strings.TrimSpace(node), started.Run)
	if now := d.WaitFor("stopped", "running"); now.Run != started.Run || pid(t, now.Run) != pids[2] {
		t.Errorf("the adopted run is %s with process %d, want %s with process %d", now.Run, pid(t, now.Run), started.Run, pids[2])
	}
	d.Run("exec", "stopped", "--", "true")
	d.Run("rm", "stopped", "--yes", "--wait")
	if status := d.Run("status"); !strings.Contains(status, "1 quarantined container") {
		t.Errorf("status: %s", status)
	}
	// The GPU of the quarantined container can't be allocated; the other GPUs can.
	if out := d.RunWithInput("", "up", "-d", "all", "-t", "demo", "--gpus", "7", "--cpus", "0.5",
		"--memory", "128MiB", "--storage", "64MiB"); out.Code != 0 || !strings.Contains(out.Stdout, "all is pending") {
		t.Errorf("a request for 7 of 8 GPUs, with 1 allocated and 1 in quarantine: %+v", out)
	}
	d.Run("rm", "all", "--yes")
	for _, args := range [][]string{{"tasks", "kill", "-s", "KILL", later.Run}, {"tasks", "rm", "-f", later.Run}, {"containers", "rm", later.Run}} {
		if out, err := d.Ctr(args...).CombinedOutput(); err != nil && args[1] != "rm" {
			t.Errorf("ctr %q: %v\n%s", args, err, out)
		}
	}
	d.Eventually("no container is in quarantine", func(ctx context.Context) error {
		nodes, err := d.Client.Nodes.List(ctx, client.ListOptions{})
		if err == nil && len(nodes.Items[0].Orphans) > 0 {
			err = fmt.Errorf("%+v", nodes.Items[0].Orphans)
		}
		return err
	})
}
