package containerd

import (
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
)

// TestUserNamespacesAreKept checks that a second mount with the same ids needs no new namespace, and that
// a namespace in use stays open after its removal from the cache.
func TestUserNamespacesAreKept(t *testing.T) {
	need.Root(t)
	all := &userNamespaces{}
	defer all.close()
	open := func(first int) (file *os.File, namespace uint64) {
		t.Helper()
		mapping := "0:" + strconv.Itoa(first) + ":1"
		file, err := all.open(mapping, mapping)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { file.Close() })
		var stat unix.Stat_t
		if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
			t.Fatal(err)
		}
		return file, stat.Ino
	}
	_, first := open(100_000)
	if _, again := open(100_000); again != first {
		t.Errorf("the same ids got the namespaces %d and %d", first, again)
	}
	used, other := open(200_000)
	if other == first {
		t.Error("other ids got the same namespace")
	}
	for i := len(all.cached); i < maxUserNamespaces; i++ {
		all.cached[strconv.Itoa(i)] = nil
	}
	if open(300_000); len(all.cached) != 1 {
		t.Errorf("%d namespaces are kept, one more than the maximum", len(all.cached))
	}
	if _, err := used.Stat(); err != nil {
		t.Errorf("a namespace in use was closed: %v", err)
	}
}
