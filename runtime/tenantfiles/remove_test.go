package tenantfiles

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/test/support/tier"
)

// makeDeepTree creates nested directories, each with a file and an empty directory beside the next one.
// The tree is deeper than the longest path. The names are numbers, as those of moved directories.
func makeDeepTree(t *testing.T, parent *os.File, name string, depth int) {
	t.Helper()
	dir, err := unix.Dup(int(parent.Fd()))
	for level := range depth {
		if err != nil {
			t.Fatal(err)
		}
		file, fileErr := unix.Openat(dir, "file", unix.O_CREAT|unix.O_CLOEXEC, 0)
		if err := errors.Join(fileErr, unix.Close(file), unix.Mkdirat(dir, "empty", 0), unix.Mkdirat(dir, name, 0o700)); err != nil {
			t.Fatal(err)
		}
		next, openErr := unix.Openat(dir, name, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		unix.Close(dir)
		dir, err, name = next, openErr, strconv.Itoa(level%7)
	}
	unix.Close(dir)
}

func openTemp(t *testing.T) *os.File {
	t.Helper()
	parent, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { parent.Close() })
	return parent
}

func isGone(t *testing.T, parent *os.File, name string) bool {
	t.Helper()
	_, err := os.Lstat(filepath.Join(parent.Name(), name))
	return errors.Is(err, fs.ErrNotExist)
}

// TestRemoveDeepTree deletes a tree whose depth exceeds the limit of open files. A recursion fails.
func TestRemoveDeepTree(t *testing.T) {
	tier.Invariant(t)
	parent := openTemp(t)
	makeDeepTree(t, parent, "tree", 1000)
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 256, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	err := removeFor(t.Context(), time.Hour, parent, "tree")
	if restoreErr := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); restoreErr != nil {
		t.Fatal(restoreErr)
	}
	if err != nil || !isGone(t, parent, "tree") {
		t.Errorf("the tree is gone: %v, %v", isGone(t, parent, "tree"), err)
	}
}

// interruption is a context that ends after some calls of Err.
type interruption struct {
	context.Context
	calls int
}

func (i *interruption) Err() error {
	if i.calls--; i.calls < 0 {
		return context.Canceled
	}
	return nil
}

// TestInterruptedRemoval checks that a deletion continues after interruptions, whose leftovers have
// numbers as names.
func TestInterruptedRemoval(t *testing.T) {
	parent := openTemp(t)
	makeDeepTree(t, parent, "tree", 200)
	for range 5 {
		if err := emptyTree(&interruption{Context: t.Context(), calls: 50}, parent, "tree"); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	if err := RemoveAll(t.Context(), parent, "tree"); err != nil || !isGone(t, parent, "tree") {
		t.Errorf("the tree is gone: %v, %v", isGone(t, parent, "tree"), err)
	}
}

// TestTimeLimit checks that the caller can tell an incomplete deletion from a failure.
func TestTimeLimit(t *testing.T) {
	parent := openTemp(t)
	makeDeepTree(t, parent, "tree", 3)
	if err := removeFor(t.Context(), 0, parent, "tree"); !errors.Is(err, ErrIncomplete) || isGone(t, parent, "tree") {
		t.Errorf("without time: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := RemoveAll(ended, parent, "tree"); !errors.Is(err, context.Canceled) || errors.Is(err, ErrIncomplete) {
		t.Errorf("after a cancellation: %v", err)
	}
}

// TestRemoveFollowsNoLink checks that Remove deletes links and keeps the targets of the links.
func TestRemoveFollowsNoLink(t *testing.T) {
	parent := openTemp(t)
	at := func(name string) string { return filepath.Join(parent.Name(), name) }
	if err := errors.Join(
		os.MkdirAll(at("tree/dir"), 0o700), os.MkdirAll(at("other/dir"), 0o700), os.WriteFile(at("other/file"), nil, 0o600),
		os.Symlink("../other", at("tree/link")), os.Symlink(at("other"), at("tree/dir/link")), os.Symlink("other", at("link")), unix.Mkfifo(at("tree/pipe"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"tree", "link", "missing"} {
		if err := RemoveAll(t.Context(), parent, name); err != nil || !isGone(t, parent, name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if isGone(t, parent, "other/file") || isGone(t, parent, "other/dir") {
		t.Error("files behind a link are deleted")
	}
}
