package folder

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// birth returns the directory's inode number and creation time, or "" if they're unknown. They tell the directory apart
// from a later one at the same path, which must not inherit the user's approvals.
func (f *Folder) birth() string {
	var s unix.Stat_t
	if err := unix.Stat(f.Path, &s); err != nil || s.Btim.Sec <= 0 {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btim.Sec, s.Btim.Nsec)
}

// kernelTimes returns when a file's metadata last changed, or zero. It omits the creation time, which programs can set.
func kernelTimes(path string) (created, changed time.Time) {
	var s unix.Stat_t
	if unix.Lstat(path, &s) != nil {
		return created, changed
	}
	return created, time.Unix(s.Ctim.Unix())
}
