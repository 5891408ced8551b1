package raftstore

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ReserveLogSpace reserves disk space so that the log can grow by size bytes even if other files fill the disk. It
// fails if there isn't enough free space, or if the file system doesn't support reservations.
func (s *Store) ReserveLogSpace(size int64) error {
	f, err := os.OpenFile(filepath.Join(s.dir, logFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := reserve(int(f.Fd()), size); err != nil { // #nosec G115 -- a file descriptor
		return fmt.Errorf("reserve %d bytes: %w", size, err)
	}
	return nil
}

// statBlockSize is the unit of unix.Stat_t.Blocks, in bytes.
const statBlockSize = 512

// reserve allocates size bytes beyond the end of a file, without changing its length.
func reserve(fd int, size int64) error {
	var file unix.Stat_t
	if err := unix.Fstat(fd, &file); err != nil {
		return err
	}
	var disk unix.Statfs_t
	if err := unix.Fstatfs(fd, &disk); err != nil {
		return err
	}

	// Check for free space first, because fallocate would use all of it up before failing.
	total := file.Size + size
	missing := total - statBlockSize*file.Blocks
	free := int64(disk.Bavail) * disk.Bsize // #nosec G115 -- a number of blocks
	if missing > free {
		return unix.ENOSPC
	}
	return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, total)
}
