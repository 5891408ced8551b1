package testenv

import (
	"os"
	"testing"
)

// SocketDir is like t.TempDir, but returns a path that is short enough for Unix sockets. Linux limits a socket's path
// to 107 bytes, and t.TempDir can exceed that if TMPDIR or the test's name is long.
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
