package folder

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// birth returns the value of grants.Birth.
func (f *Folder) birth() string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, f.Path, 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec) // some file systems have no creation time
}
