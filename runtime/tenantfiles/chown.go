package tenantfiles

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// maxChownDepth limits the open files and the memory of ChownAll, because a container can nest directories without end.
const maxChownDepth = 100

// ChownAll gives the entry name of a directory, and all files below the entry, to a user and a group. Files that belong
// to the user already keep their group, and files that are more than maxChownDepth levels deep keep their owner. ChownAll
// follows no symbolic links. The files must not change during the call. The error is ErrIncomplete if the deadline of
// ctx comes first.
func ChownAll(ctx context.Context, parent *os.File, name string, uid, gid uint32) error {
	err := chownTree(ctx, parent, name, uid, gid, maxChownDepth)
	if errors.Is(err, context.DeadlineExceeded) {
		err = ErrIncomplete
	}
	if err != nil {
		return fmt.Errorf("change the owner of %s/%s: %w", parent.Name(), name, err)
	}
	return nil
}

func chownTree(ctx context.Context, parent *os.File, name string, uid, gid uint32, depth int) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if stat.Uid != uid {
		if err := unix.Fchownat(int(parent.Fd()), name, int(uid), int(gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR || depth == 0 {
		return nil
	}
	dir, err := openDir(parent, name)
	if err != nil {
		return err
	}
	defer dir.Close()
	return forEachName(ctx, dir, func(entry string) error { return chownTree(ctx, dir, entry, uid, gid, depth-1) })
}
