package raftstore

import (
	"errors"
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

func reserve(fd int, size int64) error {
	var file unix.Stat_t
	var disk unix.Statfs_t
	if err := errors.Join(unix.Fstat(fd, &file), unix.Fstatfs(fd, &disk)); err != nil {
		return err
	}
	size += file.Size
	// On a disk with too little space, fallocate would take all free space before it fails.
	if missing := size - 512*file.Blocks; missing > int64(disk.Bavail)*disk.Bsize { // #nosec G115 -- a number of blocks
		return unix.ENOSPC
	}
	return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, size)
}
