package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"berth/runtime/containerd"
	testdaemon "berth/test/support/daemon"
)

// TestOwnContainerdComesBack checks that berthd restarts its own containerd after a crash, that
// the containers continue, and that the containers can be stopped afterwards. Then the test checks berthd clear.
func TestOwnContainerdComesBack(t *testing.T) {
	t.Parallel()
	d := newDaemon(t, "--containerd-address", "")
	own := filepath.Join(d.Data(), "containerd")
	clearUp := func() {
		if err := containerd.Clear(context.Background(), own, testdaemon.CgroupParent()); err != nil {
			t.Error(err)
		}
	}
	// The saved choice makes berthd start its own containerd instead of using the host's.
	if err := os.MkdirAll(d.Data(), 0o700); err != nil {
		t.Fatal(err)
	}
	choice := fmt.Sprintf(`{"address": %q, "own": true, "cgroup_parent": %q, "namespace": %q}`, filepath.Join(own, "containerd.sock"), d.Cgroups(), d.Name)
	if err := os.WriteFile(filepath.Join(d.Data(), "containerd.json"), []byte(choice), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Up()
	defer clearUp()
	defer d.CleanUp()
	d.Prepare()
	d.Create("box", "demo")
	inst := d.WaitFor("box", "running")
	before := pid(t, inst.Run)
	if err := syscall.Kill(serving(t, own), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if pid(t, inst.Run) != before {
		t.Error("the container ended with its containerd")
	}
	if _, err := d.Client.StopInstance(t.Context(), "box"); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("box", "stopped")
	d.allFree()
	d.StartInstance("box")
	d.checkClear()
}

// checkClear checks that berthd clear needs only the data directory, leaves the containers of another data directory
// alone, says what it can't remove, and leaves nothing of a running container. berthd runs again afterwards.
func (d *daemon) checkClear() {
	t, runDir := d.T, filepath.Join(d.Dir, "run")
	clearHost := func(args ...string) (string, error) {
		out, err := exec.Command(testdaemon.Binary("berthd"), append([]string{"clear", "--config", "/dev/null"}, args...)...).CombinedOutput()
		return string(out), err
	}
	run := d.WaitFor("box", "running").Run
	d.Signal(syscall.SIGTERM)
	mounts := d.Mounts()
	out, err := clearHost("--data-dir", filepath.Join(d.Dir, "typo"), "--run-dir", runDir)
	if err == nil || !strings.Contains(out, "belongs to another berthd (data directory "+d.Data()) || d.Mounts() != mounts || len(d.Guards()) == 0 {
		t.Errorf("with a wrong data directory: %v: %s", err, out)
	}
	obstacle := filepath.Join(runDir, "disks", "obstacle")
	if err := os.MkdirAll(filepath.Join(obstacle, "file"), 0o700); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(d.Dir, "link")
	if err := os.Symlink(d.Data(), link); err != nil {
		t.Fatal(err)
	}
	if out, err := clearHost("--data-dir", link); err == nil || !strings.Contains(out, obstacle) || d.Shims() > 0 {
		t.Errorf("with a directory that can't be removed: %v: %s", err, out)
	}
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}
	if out, err := clearHost("--data-dir", d.Data()); err != nil {
		t.Errorf("berthd clear: %v: %s", err, out)
	}
	_, noBridge := net.InterfaceByName(d.Bridge)
	if d.Mounts() > 0 || d.Shims() > 0 || len(d.Guards()) > 0 || noBridge == nil || testdaemon.CgroupOf(t, "pids", run) != "" {
		t.Errorf("left are %d mounts, %d shims, the guards %v, the bridge (%v), the cgroup %q",
			d.Mounts(), d.Shims(), d.Guards(), noBridge, testdaemon.CgroupOf(t, "pids", run))
	}
	d.Up()
	d.Eventually("box restarts", func(ctx context.Context) error {
		box, err := d.Client.Instances.Get(ctx, "box")
		if err == nil && box.Run == run {
			err = fmt.Errorf("box is %s: %s", box.Status, box.Message)
		}
		return err
	})
	d.WaitFor("box", "running")
}

// serving returns the process ID of the containerd whose files are in a directory.
func serving(t *testing.T, dir string) int {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range all {
		raw, _ := os.ReadFile(path) // the process may have ended
		if strings.Contains(string(raw), "--config\x00"+filepath.Join(dir, "config.toml")) {
			n, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	t.Fatalf("no containerd serves %s", dir)
	return 0
}
