package testenv

import (
	"os"
	"testing"
)

// SocketDir is like t.TempDir, but its path is short enough for sockets. Linux limits their paths to 107 bytes, which a
// long TMPDIR and the name of a test can exceed.
func SocketDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "berth-sockets-")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
