package tenantfiles

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// maxChownDepth limits the file descriptors and memory that Chown uses, because a container can nest directories
// arbitrarily deep.
const maxChownDepth = 100

// Chown changes the owner and group of a directory tree, over several calls to Continue if necessary. It never follows
// symlinks. It skips files that are more than maxChownDepth levels deep, and files that UID already owns, even if they
// have a different group.
type Chown struct {
	UID, GID uint32

	// finished records how far earlier calls got. For each directory on the path to the current file, indexed by
	// depth, it holds the number of entries that are done.
	finished [maxChownDepth + 1]int
}

// Continue changes the owner of name in the directory parent, and of everything under it. It returns ErrIncomplete if
// ctx's deadline passes first. The next call then resumes where this one stopped, so the tree must not change until
// the last call has returned.
func (c *Chown) Continue(ctx context.Context, parent *os.File, name string) error {
	err := c.changeTree(ctx, parent, name, 0)
	if errors.Is(err, context.DeadlineExceeded) {
		err = ErrIncomplete
	}
	if err != nil {
		return fmt.Errorf("chown %s/%s: %w", parent.Name(), name, err)
	}
	return nil
}

// changeTree changes the owner of name, and then of everything under it. depth is 0 at the top of the tree.
func (c *Chown) changeTree(ctx context.Context, parent *os.File, name string, depth int) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}

	if stat.Uid != c.UID {
		if err := unix.Fchownat(int(parent.Fd()), name, int(c.UID), int(c.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
	}

	isDir := stat.Mode&unix.S_IFMT == unix.S_IFDIR
	if !isDir || depth == maxChownDepth {
		return nil
	}

	dir, err := openDir(parent, name)
	if err != nil {
		return err
	}
	defer dir.Close()

	position := 0 // of the current entry in dir, starting at 1
	return forEachName(ctx, dir, func(entry string) error {
		position++
		if position <= c.finished[depth] { // done by an earlier call
			return nil
		}
		if err := c.changeTree(ctx, dir, entry, depth+1); err != nil {
			return err
		}

		c.finished[depth] = position
		c.finished[depth+1] = 0 // the next subdirectory starts from its first entry
		return nil
	})
}
