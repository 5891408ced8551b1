package folder

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// birth returns the inode number and the creation time of the directory. They differ between a directory and its
// successor at the same path, such as the clone of another repository.
func (f *Folder) birth() string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, f.Path, 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec) // some file systems have no creation time
}
