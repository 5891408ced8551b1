package tenantfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// namesPerRead limits how many entries of a directory are held in memory at once.
const namesPerRead = 1024

// maxDuration limits how long one call to RemoveAll takes. Deleting millions of files takes minutes, and the caller
// shouldn't be blocked for that long.
const maxDuration = 10 * time.Second

// ErrIncomplete means that RemoveAll or Chown.Continue ran out of time. Call it again to continue.
var ErrIncomplete = errors.New("still in progress (large number of files)")

// RemoveAll deletes name from the directory parent, along with everything under it. It's not an error if
// name doesn't exist. RemoveAll never follows symlinks, and uses a fixed amount of memory and file
// descriptors whatever the size of the tree. After an error, call it again to continue.
//
// A container can nest directories so deeply that no path reaches the bottom, and recursing would run
// out of file descriptors. So RemoveAll never descends more than two levels. Instead, it moves non-empty
// directories up to the top of the tree, and deletes them from there.
func RemoveAll(ctx context.Context, parent *os.File, name string) error {
	return removeFor(ctx, maxDuration, parent, name)
}

// removeFor is RemoveAll with a custom time limit.
func removeFor(ctx context.Context, limit time.Duration, parent *os.File, name string) error {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for {
		err := removeEmpty(parent, name)
		if err == nil {
			return nil
		}
		if errors.Is(err, unix.ENOTEMPTY) {
			err = emptyTree(bounded, parent, name)
			if err == nil {
				continue // now try to remove the directory itself again
			}
		}

		// Running into our own time limit isn't a failure, so report it differently from the caller's cancellation.
		if ctx.Err() == nil && bounded.Err() != nil {
			err = ErrIncomplete
		}
		return fmt.Errorf("delete %s/%s: %w", parent.Name(), name, err)
	}
}

// emptyTree deletes the contents of a directory in a single pass. It may miss entries that are created meanwhile.
func emptyTree(ctx context.Context, parent *os.File, name string) error {
	top, err := openDir(parent, name)
	if err != nil {
		return err
	}
	defer top.Close()

	t := &tree{top: top}
	return forEachName(ctx, top, func(entry string) error {
		if err := t.removeShallow(ctx, entry); err != nil {
			return err
		}
		return t.removeMoved(ctx)
	})
}

// tree is a directory tree that's being deleted. Directories that are moved to the top are renamed to
// consecutive numbers, so that we don't have to remember their names.
type tree struct {
	top     *os.File
	moved   uint64 // how many numbers have been handed out, which is also the next number to use
	removed uint64 // how many of those numbered directories have been deleted
}

// removeMoved deletes the directories that have been moved to the top, including those that get moved during the call.
func (t *tree) removeMoved(ctx context.Context) error {
	for ; t.removed < t.moved; t.removed++ {
		if err := t.removeShallow(ctx, strconv.FormatUint(t.removed, 10)); err != nil {
			return err
		}
	}
	return nil
}

// removeShallow deletes an entry of the top directory. Any non-empty directories in it are moved to the
// top first, and left for removeMoved.
func (t *tree) removeShallow(ctx context.Context, name string) error {
	for {
		err := removeEmpty(t.top, name)
		if !errors.Is(err, unix.ENOTEMPTY) {
			return err
		}

		dir, err := openDir(t.top, name)
		if err != nil {
			return err
		}

		err = forEachName(ctx, dir, func(entry string) error {
			err := removeEmpty(dir, entry)
			if errors.Is(err, unix.ENOTEMPTY) {
				return t.move(dir, entry)
			}
			return err
		})
		dir.Close()
		if err != nil {
			return err
		}
	}
}

// move moves an entry of dir to the top directory. It skips numbers that are already taken, whether by the
// container's own files or by an earlier deletion that was interrupted.
func (t *tree) move(dir *os.File, name string) error {
	for {
		number := strconv.FormatUint(t.moved, 10)
		t.moved++
		err := unix.Renameat2(int(dir.Fd()), name, int(t.top.Fd()), number, unix.RENAME_NOREPLACE)
		if !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
}

// removeEmpty deletes a file or an empty directory. It returns unix.ENOTEMPTY if the directory isn't
// empty, and nil if name doesn't exist.
func removeEmpty(dir *os.File, name string) error {
	err := unix.Unlinkat(int(dir.Fd()), name, 0)
	if errors.Is(err, unix.EISDIR) {
		err = unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR)
	}
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

func openDir(parent *os.File, name string) (*os.File, error) {
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// forEachName calls do with the name of each entry in dir. It stops early if ctx is done or do fails.
func forEachName(ctx context.Context, dir *os.File, do func(name string) error) error {
	for {
		// Check ctx even if there are no names. A damaged directory may list none and still never count as empty, so
		// our callers would retry forever.
		if err := ctx.Err(); err != nil {
			return err
		}

		names, err := dir.Readdirnames(namesPerRead)
		for _, name := range names {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := do(name); err != nil {
				return err
			}
		}

		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
