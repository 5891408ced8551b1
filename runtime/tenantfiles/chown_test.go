package tenantfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// TestChown checks that links and deep directories lead Chown nowhere else.
func TestChown(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	need.Root(t)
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
	chown := Chown{UID: 12, GID: 34}
	if err := chown.Continue(late, parent, "data"); !errors.Is(err, ErrIncomplete) {
		t.Errorf("without time: %v", err)
	}
	if err := chown.Continue(t.Context(), parent, "data"); err != nil {
		t.Fatal(err)
	}
	for name, changed := range map[string]bool{
		"data": true, "data/link": true, "data/pipe": true, deepest: true, deepest + "/beyond": false, "host": false, "host/file": false,
	} {
		var stat unix.Stat_t
		if err := unix.Lstat(filepath.Join(dir, name), &stat); err != nil || (stat.Uid == 12 && stat.Gid == 34) != changed {
			t.Errorf("%s belongs to %d:%d, %v", name, stat.Uid, stat.Gid, err)
		}
	}
}

// shortContext reaches its deadline after a number of calls of Err.
type shortContext struct {
	context.Context
	calls int
}

func (c *shortContext) Err() error {
	if c.calls--; c.calls < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

// TestChownContinues checks a tree that no single call can walk through.
func TestChownContinues(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	dir := t.TempDir()
	for i := range 125 {
		if err := os.MkdirAll(fmt.Sprintf("%s/data/%d/%d/%d", dir, i/25, i/5%5, i%5), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	parent, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer parent.Close()
	chown := Chown{UID: 12, GID: 34}
	for calls := 0; chown.Continue(&shortContext{t.Context(), 40}, parent, "data") != nil; calls++ {
		if calls == 125 {
			t.Fatal("the calls make no progress")
		}
	}
	err = filepath.WalkDir(filepath.Join(dir, "data"), func(path string, _ fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err := unix.Lstat(path, &stat); err != nil || stat.Uid != 12 {
			t.Errorf("%s belongs to %d, %v", path, stat.Uid, err)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
