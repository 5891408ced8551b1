package volume_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/runtime/volume"
)

// copyMounts starts a process with a copy of all mounts, as a starting container has. The result ends the process.
func copyMounts(t *testing.T) (end func()) {
	t.Helper()
	process := exec.Command("sleep", "600")
	process.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	end = func() { _, _ = process.Process.Kill(), process.Wait() }
	t.Cleanup(end)
	return end
}

// whileContainerStarts makes a call that unmounts the only volume. Another process has a copy of the mount until the
// volume is unmounted in this mount namespace. The result is the error of the call.
func whileContainerStarts(t *testing.T, f *fixture, call func() error) error {
	t.Helper()
	f.SetInUseTimeout(time.Minute)
	end := copyMounts(t)
	result := make(chan error, 1)
	go func() { result <- call() }()
	runtimetest.Eventually(t, "the volume is unmounted in this namespace", func() bool { return len(f.mounts()) == 0 })
	end()
	return <-result
}

// TestUnmountWhileContainerStarts checks that the start of another container prevents neither the return of the reserved
// space nor a repair.
func TestUnmountWhileContainerStarts(t *testing.T) {
	f := newFixture(t)
	f.mustMount("vol", 1024)
	err := whileContainerStarts(t, f, func() error { return f.Unmount(t.Context(), "vol") })
	if volume := f.mustList()[0]; err != nil || volume.DiskMiB > 16 {
		t.Errorf("Unmount: %v; the empty volume must occupy at most 16 MiB: %+v", err, volume)
	}
	f.mustMount("vol", 1024)
	triggerError(t, f)
	if err := whileContainerStarts(t, f, func() error { return f.tryMount("vol") }); err != nil {
		t.Errorf("Mount of a volume that needs a repair: %v", err)
	}
}

// TestUnmountAll checks that UnmountAll names a process that keeps a volume active, and that neither a deleted image nor
// a copy of the mount in another mount namespace keeps a volume mounted.
func TestUnmountAll(t *testing.T) {
	f := newFixture(t)
	open, err := os.Open(f.mustMount("open", 8))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	f.mustMount("deleted", 8)
	if err := os.Remove(f.image("deleted")); err != nil {
		t.Fatal(err)
	}
	copyMounts(t)
	if err := f.UnmountAll(t.Context(), 0); !errors.Is(err, runtime.ErrInUse) || !strings.Contains(err.Error(), "volume open: process ") {
		t.Errorf("with an open file: %v", err)
	}
	open.Close()
	if err := f.UnmountAll(t.Context(), time.Minute); err != nil || len(f.mounts()) > 0 {
		t.Errorf("%v; mounted are %v", err, f.mounts())
	}
	f.mustMount("open", 8)
}

// TestSpaceOfBusyVolumeIsFreedLater has a process let go of an unmounted volume after berthd has restarted.
func TestSpaceOfBusyVolumeIsFreedLater(t *testing.T) {
	f := newFixture(t)
	f.SetInUseTimeout(0)
	open, err := os.Open(f.mustMount("vol", 256))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if err := f.Unmount(t.Context(), "vol"); err != nil {
		t.Fatal(err)
	}

	restarted := f.reopen(volume.Config{})
	open.Close()
	runtimetest.Eventually(t, "the empty volume occupies at most 16 MiB", func() bool {
		if _, err := restarted.FreeReleased(t.Context()); err != nil {
			t.Fatal(err)
		}
		return f.mustList()[0].DiskMiB <= 16
	})
}
