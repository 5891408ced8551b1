package cluster

import (
	"errors"
	"io/fs"
	"os"
	goruntime "runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// A node that keeps its old log must keep its keys too. Otherwise it would create new ones at its next start, and
// couldn't decrypt the secrets in the log.
func TestKeysStayIfLogCannotBeMoved(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Chmod(".", 0o777); err != nil {
		t.Fatal(err)
	}
	// Moving a directory to another parent requires write permission on it.
	if err := os.Mkdir(raftSubdir, 0o500); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(keysFile, []byte("keys"), 0o600); err != nil {
		t.Fatal(err)
	}

	moved := make(chan error)
	go func() {
		// Root ignores permissions, so act as another user. The locked thread exits with the goroutine.
		goruntime.LockOSThread()
		_ = unix.Setfsuid(4242) // has no effect unless the test runs as root
		_, err := moveOldCluster(".")
		moved <- err
	}()
	if err := <-moved; !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("moveOldCluster returned %v, want a permission error", err)
	}

	if _, err := os.Stat(keysFile); err != nil {
		t.Errorf("the keys were moved without the log: %v", err)
	}
}
