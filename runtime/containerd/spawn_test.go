package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
)

// TestRestartOfContainerd checks that containers continue during a restart of containerd, and that
// the same Runtime can be used again.
func TestRestartOfContainerd(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	process := f.start(shellSpec("survivor", "sleep 600"))
	f.start(shellSpec("ends", "while [ ! -e /tmp/end ]; do sleep 0.02; done; exit 3"))
	ends, err := f.Inspect(t.Context(), "ends")
	if err != nil {
		t.Fatal(err)
	}
	waited := make(chan error, 1)
	go func() {
		_, err := f.Wait(context.Background(), "survivor")
		waited <- err
	}()
	if err := Stop(t.Context(), shared.spawnConfig().Dir); err != nil {
		t.Fatal(err)
	}
	if _, err := f.List(t.Context()); !errors.Is(err, runtime.ErrUnavailable) {
		t.Errorf("List while containerd is down: %v", err)
	}
	if err := <-waited; !errors.Is(err, runtime.ErrUnavailable) {
		t.Errorf("Wait when containerd went away: %v", err)
	}
	if err := os.WriteFile(pathInContainer(ends.Pid, "/tmp/end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "the second container ended meanwhile", func() bool {
		return len(f.cgroups.Processes(f.newCgroupPath("ends"))) == 0
	})
	if _, err := Spawn(t.Context(), shared.spawnConfig()); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "the connection is back", func() bool {
		c, err := f.Inspect(t.Context(), "survivor")
		return err == nil && c.State == runtime.StateRunning && c.Pid == process.Pid
	})
	exit, err := f.Wait(t.Context(), "ends")
	if err != nil || !exit.Known || exit.Code != 3 {
		t.Errorf("the one that ended meanwhile: %+v, %v", exit, err)
	}
}

// TestContainerdEndsDuringStart ends containerd at two moments of a start: before the start is recorded, and before the
// shim has heard from runc. Each program is known to have started, and has its exit code.
func TestContainerdEndsDuringStart(t *testing.T) {
	f, ids := newFixture(t, ociarchive.Options{}), []string{"unrecorded", "unnoticed"}
	pids := map[string]int{}
	for _, id := range ids {
		f.create(shellSpec(id, "touch /tmp/started; while [ ! -e /tmp/end ]; do sleep 0.02; done; exit 7"))
		c, err := f.Inspect(t.Context(), id)
		if err != nil || c.State != runtime.StateCreated {
			t.Fatalf("before the start: %+v, %v", c, err)
		}
		pids[id] = c.Pid
	}
	if _, err := f.startTask(t.Context(), "unrecorded"); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "runc",
		"--root", filepath.Join(runcStateDir, shared.namespace()), "start", "unnoticed").CombinedOutput(); err != nil {
		t.Fatalf("runc start: %v: %s", err, out)
	}
	if err := Stop(t.Context(), shared.spawnConfig().Dir); err != nil {
		t.Fatal(err)
	}
	end := func(id string) {
		runtimetest.Eventually(t, id+" has started", func() bool {
			_, err := os.Stat(pathInContainer(pids[id], "/tmp/started"))
			return err == nil
		})
		if err := os.WriteFile(pathInContainer(pids[id], "/tmp/end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		runtimetest.Eventually(t, id+" has ended", func() bool { return len(f.cgroups.Processes(f.newCgroupPath(id))) == 0 })
	}
	end("unrecorded")
	if _, err := Spawn(t.Context(), shared.spawnConfig()); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "the second container is running", func() bool {
		c, err := f.Inspect(t.Context(), "unnoticed")
		return err == nil && c.State == runtime.StateRunning
	})
	end("unnoticed")
	for _, id := range ids {
		if exit, err := f.Wait(t.Context(), id); err != nil || !exit.Known || exit.Code != 7 {
			t.Errorf("%s: %+v, %v; want the exit code 7", id, exit, err)
		}
	}
}

// TestClear checks that Clear removes a containerd with a running container, and with a container whose start was
// interrupted.
func TestClear(t *testing.T) {
	shared.open(t)
	own := testHost{dir: filepath.Join(shared.dir, "2"), cgroupParent: shared.cgroupParent}
	spawn := own.spawnConfig()
	t.Cleanup(func() { // if the test fails before the end
		if err := Clear(context.Background(), spawn.Dir, own.cgroupParent); err != nil {
			t.Error(err)
		}
	})
	var err error
	if own.address, err = Spawn(t.Context(), spawn); err != nil {
		t.Fatal(err)
	}
	r, err := New(t.Context(), Config{
		Address: own.address, Namespace: own.namespace(), Helper: shared.helper(), RunDir: own.dir,
		CgroupParent: own.cgroupParent, Log: spawn.Log,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Import(t.Context(), bytes.NewReader(demoArchive(t, ociarchive.Options{})), demoImage); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Create(t.Context(), shellSpec("cleared", "sleep 600")); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Start(t.Context(), "cleared"); err != nil {
		t.Fatal(err)
	}
	leaveInterruptedStart(t, r, "interrupted")
	for range 2 { // idempotent
		// Clear finds the cgroups in the specs of the containers.
		if err := Clear(t.Context(), spawn.Dir, "/none"); err != nil {
			t.Fatal(err)
		}
	}
	left := own.processes()
	for _, id := range []string{"cleared", "interrupted"} {
		left = append(left, r.cgroups.Dirs(r.newCgroupPath(id))...)
		if _, err := os.Stat(filepath.Join(runcStateDir, own.namespace(), id)); err == nil {
			left = append(left, "runc's state of "+id)
		}
	}
	if mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(own.dir)); err != nil || len(mounts) > 0 || len(left) > 0 {
		t.Errorf("left: %v, mounts %v, %v", left, mounts, err)
	}
	if err := os.RemoveAll(own.dir); err != nil {
		t.Error(err)
	}
}

// leaveInterruptedStart leaves on the host what remains of a container if berthd is killed while runc creates the
// container: containerd has deleted the task and the bundle. The record, the cgroup and a directory of runc exist.
func leaveInterruptedStart(t *testing.T, r *Runtime, id string) {
	t.Helper()
	if _, err := r.Create(t.Context(), shellSpec(id, "sleep 600")); err != nil {
		t.Fatal(err)
	}
	killed := r.Kill(t.Context(), id)
	_, err := r.deleteTask(t.Context(), id)
	if err := errors.Join(killed, err, os.MkdirAll(filepath.Join(runcStateDir, r.cfg.Namespace, id), 0o711)); err != nil {
		t.Fatal(err)
	}
	for _, parent := range r.cgroups.Dirs(r.cfg.CgroupParent) {
		if err := os.Mkdir(filepath.Join(parent, id), 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
	}
}

func TestSpawn(t *testing.T) {
	shared.open(t)
	again, err := Spawn(t.Context(), shared.spawnConfig())
	if err != nil || again != shared.address {
		t.Errorf("a second Spawn gives %q, %v; want the running one", again, err)
	}
	cfg := shared.spawnConfig()
	cfg.Dir = filepath.Join(t.TempDir(), strings.Repeat("long/", 20))
	if _, err := Spawn(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "shorter data directory") {
		t.Errorf("Spawn with a long path: %v", err)
	}
	cfg.Dir, cfg.Programs = filepath.Join(shared.dir, "none"), t.TempDir()
	if _, err := Spawn(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "make build") {
		t.Errorf("Spawn without containerd: %v", err)
	}
	t.Setenv("NOTIFY_SOCKET", "/nowhere")
	t.Setenv("WATCHDOG_USEC", "1")
	t.Setenv("LISTEN_FDS", "1")
	cfg.Programs = writeProgram(t, "containerd", "exec env")
	if _, err := Spawn(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "PATH=") ||
		strings.Contains(err.Error(), "NOTIFY_SOCKET") || strings.Contains(err.Error(), "WATCHDOG_") || strings.Contains(err.Error(), "LISTEN_") {
		t.Errorf("its environment: %v; want it without what is the service manager's", err)
	}
	cfg.Programs = writeProgram(t, "containerd", "exit 1")
	if _, err := Spawn(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "process exited") {
		t.Errorf("Spawn of what ends at once: %v", err)
	}
}

// writeProgram writes a shell script and returns its directory.
func writeProgram(t *testing.T, name, script string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestCrashOfContainerd checks that containers and their logs continue after containerd was killed
// and started again.
func TestCrashOfContainerd(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	spec := runtime.Spec{ID: "survivor", Image: demoImage, Args: []string{"/bin/sh", "-c",
		"echo before; while [ ! -e /tmp/go ]; do sleep 0.02; done; echo after; sleep 600"}}
	spec.LogPath = filepath.Join(t.TempDir(), "log")
	process := f.start(spec)
	if err := signalAndWait(t.Context(), findContainerd(shared.spawnConfig().Dir), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if _, err := Spawn(t.Context(), shared.spawnConfig()); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(shared.spawnConfig().Dir, logName+".1")); err != nil || info.Size() == 0 {
		t.Errorf("what it wrote before it ended: %v, %v", info, err)
	}
	runtimetest.Eventually(t, "the connection is back", func() bool {
		c, err := f.Inspect(t.Context(), spec.ID)
		return err == nil && c.State == runtime.StateRunning && c.Pid == process.Pid
	})
	if err := os.WriteFile(pathInContainer(process.Pid, "/tmp/go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "its log goes on", func() bool {
		content, _ := crilog.ReadFile(spec.LogPath)
		return string(content) == "before\nafter\n"
	})
	if err := f.Delete(t.Context(), spec.ID); !errors.Is(err, runtime.ErrInUse) {
		t.Errorf("Delete of a running container: %v", err)
	}
	if err := f.Kill(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
	if exit, err := f.Wait(t.Context(), spec.ID); err != nil || !exit.Known || exit.Code != 137 {
		t.Errorf("Wait gives %+v, %v; want 137", exit, err)
	}
	if err := f.Delete(t.Context(), spec.ID); err != nil {
		t.Error(err)
	}
}

// TestSpawnBesideAnother checks that Spawn waits for a containerd that is ending and kills a
// containerd that hangs, so that two containerds never run.
func TestSpawnBesideAnother(t *testing.T) {
	shared.open(t)
	spawn := shared.spawnConfig()
	for name, state := range map[string]struct {
		signal  unix.Signal
		timeout time.Duration
	}{"ends": {unix.SIGTERM, 0}, "hangs": {unix.SIGSTOP, 5 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			before := findContainerd(spawn.Dir)
			if before == 0 { // a signal to 0 would end this test
				t.Fatal("there is no containerd to begin with")
			}
			if err := unix.Kill(before, state.signal); err != nil {
				t.Fatal(err)
			}
			spawn.Timeout = state.timeout
			// A containerd that has just received the signal may still answer once.
			runtimetest.Eventually(t, "another one serves", func() bool {
				address, err := Spawn(t.Context(), spawn)
				if err != nil || address != shared.address {
					t.Fatalf("Spawn: %q, %v", address, err)
				}
				pids := findProcesses("--config", filepath.Join(spawn.Dir, configName))
				if len(pids) > 1 {
					t.Fatalf("containerds are %v, before it was %d", pids, before)
				}
				return len(pids) == 1 && pids[0] != before
			})
		})
	}
}

// TestThreadsOfContainerd checks that containerd has more threads than layers that are unpacked at a time,
// however it is started. Otherwise containerd answers slowly during pulls.
func TestThreadsOfContainerd(t *testing.T) {
	shared.open(t)
	dir := shared.spawnConfig().Dir
	running, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", findContainerd(dir)))
	if err != nil {
		t.Fatal(err)
	}
	ofUnit, err := os.ReadFile(filepath.Join(dir, environmentName))
	if err != nil {
		t.Fatal(err)
	}
	for name, environment := range map[string]string{
		"process": string(running), "installed unit": string(ofUnit),
		"new unit": strings.Join(transientUnitCommand("containerd", filepath.Join(dir, logName)), "\n"),
	} {
		lines := "\n" + strings.NewReplacer("\x00", "\n", "--setenv=", "").Replace(environment)
		_, value, _ := strings.Cut(lines, "\nGOMAXPROCS=")
		threads := 0
		if _, err := fmt.Sscan(value, &threads); err != nil || threads <= imagestore.MaxParallelUnpacks {
			t.Errorf("%s: %d threads, %v", name, threads, err)
		}
	}
}
