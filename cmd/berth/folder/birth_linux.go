package folder

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// birth returns a string made of the directory's inode number and creation time, or "" if they're unknown. The string
// distinguishes the directory from a later one at the same path, which must not inherit the user's approvals.
func (f *Folder) birth() string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, f.Path, 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec) // some file systems have no creation time
}

// kernelTimes returns the timestamps of a file that only the kernel can set: when the file was created, and when its
// inode last changed. Unknown times are zero.
func kernelTimes(path string) (created, changed time.Time) {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME|unix.STATX_CTIME, &s) != nil {
		return created, changed
	}
	if s.Btime.Sec > 0 {
		created = time.Unix(s.Btime.Sec, int64(s.Btime.Nsec))
	}
	return created, time.Unix(s.Ctime.Sec, int64(s.Ctime.Nsec))
}
