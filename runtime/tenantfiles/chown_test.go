package tenantfiles

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestChownAll checks that links and deep directories lead ChownAll nowhere else.
func TestChownAll(t *testing.T) {
	dir := t.TempDir()
	deepest := "data" + strings.Repeat("/d", maxChownDepth)
	err := errors.Join(os.MkdirAll(filepath.Join(dir, deepest, "beyond"), 0o700), os.MkdirAll(filepath.Join(dir, "host/file"), 0o700),
		os.Symlink("../host", filepath.Join(dir, "data/link")), unix.Mkfifo(filepath.Join(dir, "data/pipe"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	parent, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer parent.Close()
	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := ChownAll(late, parent, "data", 12, 34); !errors.Is(err, ErrIncomplete) {
		t.Errorf("without time: %v", err)
	}
	if err := ChownAll(t.Context(), parent, "data", 12, 34); err != nil {
		t.Fatal(err)
	}
	for name, isChanged := range map[string]bool{
		"data": true, "data/link": true, "data/pipe": true, deepest: true, deepest + "/beyond": false, "host": false, "host/file": false,
	} {
		var stat unix.Stat_t
		if err := unix.Lstat(filepath.Join(dir, name), &stat); err != nil || (stat.Uid == 12 && stat.Gid == 34) != isChanged {
			t.Errorf("%s belongs to %d:%d, %v", name, stat.Uid, stat.Gid, err)
		}
	}
}
