package tenantfiles

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// maxChownDepth limits the open files and the memory of Chown, because a container can nest directories without end.
const maxChownDepth = 100

// Chown gives a directory tree to a user and a group. Files that belong to the user already keep their group, and files
// that are more than maxChownDepth levels deep keep their owner. Chown follows no symbolic links.
type Chown struct {
	UID, GID uint32

	finished [maxChownDepth + 1]int // number of finished entries in each directory on the path to the current file
}

// Continue changes the owner of the entry name of a directory, and of all files below the entry. The error is
// ErrIncomplete if the deadline of ctx comes first. The next call then skips the finished files, so the files must not
// change until the last call has returned.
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

	if stat.Mode&unix.S_IFMT != unix.S_IFDIR || depth == maxChownDepth {
		return nil
	}

	dir, err := openDir(parent, name)
	if err != nil {
		return err
	}
	defer dir.Close()

	count := 0
	return forEachName(ctx, dir, func(entry string) error {
		count++
		if count <= c.finished[depth] { // an earlier call has finished the entry
			return nil
		}
		if err := c.changeTree(ctx, dir, entry, depth+1); err != nil {
			return err
		}

		c.finished[depth] = count
		c.finished[depth+1] = 0 // for the next subdirectory
		return nil
	})
}
