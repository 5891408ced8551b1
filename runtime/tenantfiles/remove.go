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

// namesPerRead is the number of directory entries that are in memory at the same time.
const namesPerRead = 1024

// maxDuration limits a call of RemoveAll. The deletion of millions of files takes minutes, and the caller shouldn't be
// blocked that long.
const maxDuration = 10 * time.Second

// ErrIncomplete reports that RemoveAll or Chown.Continue has reached its time limit before the last file. The next call
// continues.
var ErrIncomplete = errors.New("still in progress (large number of files)")

// RemoveAll deletes the entry name of a directory, with all files below it. A missing entry is not an
// error. RemoveAll needs the same memory and the same number of open files for every tree, and follows
// no symbolic links. After an error, the next call continues.
//
// A container can nest directories so deep that no path reaches the lowest one, and that a recursion
// exceeds the limit of open files. Therefore RemoveAll never goes deeper than two levels: directories
// that aren't empty are moved to the top of the tree.
func RemoveAll(ctx context.Context, parent *os.File, name string) error {
	return removeFor(ctx, maxDuration, parent, name)
}

func removeFor(ctx context.Context, limit time.Duration, parent *os.File, name string) error {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for {
		err := removeEmpty(parent, name)
		if errors.Is(err, unix.ENOTEMPTY) {
			err = emptyTree(bounded, parent, name)
			if err == nil {
				continue
			}
		}

		switch {
		case err == nil:
			return nil
		case ctx.Err() == nil && bounded.Err() != nil:
			err = ErrIncomplete
		}
		return fmt.Errorf("delete %s/%s: %w", parent.Name(), name, err)
	}
}

// emptyTree deletes the entries of a directory in a single pass. Entries that are created meanwhile may stay.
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

// tree is a directory tree during its deletion. Moved directories have increasing numbers as names, so
// that their names need no memory.
type tree struct {
	top     *os.File
	moved   uint64 // number of the next directory that is moved to top
	removed uint64 // all moved directories with a smaller number are deleted
}

func (t *tree) removeMoved(ctx context.Context) error {
	for ; t.removed < t.moved; t.removed++ {
		if err := t.removeShallow(ctx, strconv.FormatUint(t.removed, 10)); err != nil {
			return err
		}
	}
	return nil
}

// removeShallow deletes an entry of the top directory. If the entry has directories that aren't empty,
// removeShallow moves them to the top directory.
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

// move moves an entry of dir to the top directory. The top directory may already have entries whose
// names are numbers: entries of the container, or of an interrupted deletion.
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

// removeEmpty deletes a file or an empty directory. The error is unix.ENOTEMPTY if the directory has
// entries. A missing entry is not an error.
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

// forEachName calls do for the names of a directory's entries, until ctx ends or do returns an error.
func forEachName(ctx context.Context, dir *os.File, do func(name string) error) error {
	for {
		if err := ctx.Err(); err != nil { // also if a damaged directory is never empty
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
