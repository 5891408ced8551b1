package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
	"berth/test/support/tier"
)

// TestGuardOutlivesTheDaemon checks that berthd starts the guard, restarts a killed guard, and
// that the guard enforces a deadline while berthd is dead.
func TestGuardOutlivesTheDaemon(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	client := guard.NewClient(filepath.Join(d.GuardDir(), "guard.sock"))
	before, err := client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if all := d.Guards(); len(all) != 1 || all[0] != before.Pid {
		t.Errorf("guards %v, %+v answers", all, before)
	}
	if before.Cgroup != "/berth-guard" || !before.Locked {
		t.Errorf("%+v", before)
	}
	run, dirs := deadlineOf(t)
	defer func() { _ = run.Process.Kill() }()
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		t.Fatal(err)
	}
	end := now.Nano()/1e6 + 4000
	if err := client.Set(t.Context(), guard.Deadline{Run: "due", BootID: before.BootID, Kill: end, Cgroups: dirs}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(before.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	var after guard.Status
	d.Eventually("the killed guard is replaced", func(ctx context.Context) error {
		after, err = client.Status(ctx)
		return err
	})
	if after.Entries != 1 || after.Pid == before.Pid {
		t.Errorf("the new guard: %+v", after)
	}
	d.Kill()
	ended := make(chan error, 1)
	go func() { ended <- run.Wait() }()
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("what was due: %v", err)
	}
	entries, err := client.List(t.Context())
	if err != nil || len(entries) != 1 || entries[0].Killed < end || entries[0].Killed > end+1000 {
		t.Errorf("due at %d: %+v, %v", end, entries, err)
	}
	d.Up()
	if all := d.Guards(); len(all) != 1 || all[0] != after.Pid {
		t.Errorf("after a restart of berthd the guards are %v, want %d", all, after.Pid)
	}
}

// deadlineOf starts a process in a new cgroup and returns the process and the directories of
// the cgroup.
func deadlineOf(t *testing.T) (run *exec.Cmd, dirs []string) {
	t.Helper()
	name := fmt.Sprintf("berth-e2e-due-%d", os.Getpid())
	var roots []string
	for _, root := range []string{"/sys/fs/cgroup/pids", "/sys/fs/cgroup/freezer", "/sys/fs/cgroup/unified", "/sys/fs/cgroup"} {
		if _, missing := os.Stat(filepath.Join(root, "cgroup.procs")); missing == nil {
			roots = append(roots, root)
		}
	}
	script := ""
	for _, root := range roots {
		dir := filepath.Join(root, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Rmdir(dir) })
		script += "echo 0 >" + dir + "/cgroup.procs; "
	}
	run = exec.Command("/bin/sh", "-c", script+"trap '' TERM; echo; while :; do sleep 60; done")
	out, err := run.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if dirs, err = guard.CgroupsOf(run.Process.Pid); err != nil || len(dirs) != len(roots) {
		t.Fatalf("cgroups of %d: %v, %v; want one in each of %v", run.Process.Pid, dirs, err, roots)
	}
	return run, dirs
}
