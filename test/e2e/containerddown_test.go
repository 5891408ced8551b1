package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/runtime/containerd"
	testdaemon "berth/test/support/daemon"
)

// node waits until the daemon's node is ready, or is not ready for the given reason.
func (d *daemon) node(ready bool, reason string) model.Node {
	d.T.Helper()
	var node model.Node
	d.Eventually(fmt.Sprintf("the node's readiness is %t (%s)", ready, reason), func(ctx context.Context) error {
		page, err := d.Client.Nodes.List(ctx, client.ListOptions{})
		if err != nil {
			return err
		}
		if node = page.Items[0]; node.Ready != ready || node.Reason != reason {
			return fmt.Errorf("the node's readiness is %t (%s: %s)", node.Ready, node.Reason, node.Message)
		}
		return nil
	})
	return node
}

// containerdOf prepares a containerd for one test. spawn starts containerd, and no supervisor
// restarts the process; end removes the remaining processes and files.
func containerdOf(t *testing.T, dir string) (spawn func() string, end func()) {
	t.Helper()
	ctx := context.Background()
	spawn = func() string {
		t.Helper()
		address, err := containerd.Spawn(ctx, containerd.SpawnConfig{Dir: dir, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		return address
	}
	return spawn, func() {
		if err := containerd.Clear(ctx, dir, testdaemon.CgroupParent()); err != nil {
			t.Error(err)
		}
	}
}

// TestEndsWhileContainerdIsDown checks that containers continue while containerd is down, that
// the node shows why the node accepts no runs, and that berthd learns the exit code of a
// container that ended in the meantime.
func TestEndsWhileContainerdIsDown(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp(testdaemon.Dir(), "k")
	if err != nil {
		t.Fatal(err)
	}
	own := filepath.Join(dir, "c")
	d := newDaemon(t)
	spawn, end := containerdOf(t, own)
	d.Args = []string{"--containerd-address", spawn()}
	defer end()
	defer d.CleanUp()
	d.Up()
	d.Prepare()
	d.Template("leaves", "sh", "-c", "trap 'exit 5' USR1; echo ready; while :; do sleep 0.1; done")
	d.Create("stays", "demo")
	d.Create("leaves", "leaves")
	stays, leaves := d.WaitFor("stays", "running"), d.WaitFor("leaves", "running")
	d.waitForOutput(leaves.Run, "ready")
	before, ending := pid(t, stays.Run), d.mainProcess(leaves.Run)

	if err := syscall.Kill(serving(t, own), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	down := d.node(false, "runtime_unavailable")
	wantText(t, down.Message, "containerd")
	if inst, err := d.Client.Instances.Get(t.Context(), "stays"); err != nil || inst.Status != model.StatusRunning {
		t.Errorf("without containerd, the instance is %s (%v)", inst.Status, err)
	}
	if err := syscall.Kill(ending, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	spawn()
	d.node(true, "")
	failed := d.waitForEnd("leaves")
	if failed.Phase != model.PhaseFailed || failed.ExitCode == nil || *failed.ExitCode != 5 {
		t.Errorf("the run that ended without containerd: %s (%s: %s)", failed.Phase, failed.Reason, failed.Message)
	}
	if again := d.WaitFor("stays", "running"); again.Run != stays.Run || pid(t, again.Run) != before {
		t.Errorf("the surviving instance has a new run: %s, then %s", stays.Run, again.Run)
	}
	d.StopInstance("stays")
	d.allFree()
}

// mainProcess returns the ID of the process that the init process of a container started.
func (d *daemon) mainProcess(run string) int {
	d.T.Helper()
	first := pid(d.T, run)
	all, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		d.T.Fatal(err)
	}
	for _, path := range all {
		raw, _ := os.ReadFile(path) // the process may have ended
		_, rest, _ := strings.Cut(string(raw), ") ")
		if fields := strings.Fields(rest); len(fields) > 1 && fields[1] == strconv.Itoa(first) {
			n, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			if err != nil {
				d.T.Fatal(err)
			}
			return n
		}
	}
	d.T.Fatalf("run %s has no process below %d", run, first)
	return 0
}
