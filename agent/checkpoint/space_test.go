package checkpoint

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// TestFullDisk checks that the checkpoint can be written while the disk has no free space, and that the
// file has the latest content.
func TestFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, 0) })
	path := filepath.Join(dir, "agent.json")
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	save := func(n int) {
		t.Helper()
		if err := f.SaveGraceStart(fmt.Sprintf("run-%d", n), model.BootTimestamp{BootID: "boot-1", BoottimeMS: int64(n)}); err != nil {
			t.Errorf("change %d: %v", n, err)
		}
	}
	save(1)
	save(2)
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 2<<20), 0o600); err == nil {
		t.Fatal("the disk isn't full")
	}
	for n := range 100 {
		save(n + 3)
	}
	text, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(text), `"run-102"`) {
		t.Errorf("the file has %d bytes, %v, and not the last change", len(text), err)
	}
	if again, err := Open(path); err != nil || again.GraceStart("run-102", "boot-1").Milliseconds() != 102 {
		t.Errorf("the file can't be used: %v", err)
	}
}
