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
)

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
	other := exec.CommandContext(t.Context(), "sleep", "600")
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := errors.Join(os.Remove(f.image("deleted")), other.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = other.Process.Kill(), other.Wait() }()
	if err := f.UnmountAll(t.Context(), 0); !errors.Is(err, runtime.ErrInUse) || !strings.Contains(err.Error(), "volume open: process ") {
		t.Errorf("with an open file: %v", err)
	}
	open.Close()
	if err := f.UnmountAll(t.Context(), time.Minute); err != nil || len(f.mounts()) > 0 {
		t.Errorf("%v; mounted are %v", err, f.mounts())
	}
	f.mustMount("open", 8)
}
