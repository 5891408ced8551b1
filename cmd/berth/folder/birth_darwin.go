package folder

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// birth returns a string made of the directory's inode number and creation time, or "" if they're unknown. The string
// distinguishes the directory from a later one at the same path, which must not inherit the user's approvals.
func (f *Folder) birth() string {
	var s unix.Stat_t
	if err := unix.Stat(f.Path, &s); err != nil || s.Btim.Sec <= 0 {
		return ""
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btim.Sec, s.Btim.Nsec)
}

// kernelTimes returns the timestamps of a file that only the kernel can set. changed is when the file's metadata last
// changed, or zero if that's unknown. created is always zero, because programs can set the creation time on macOS.
func kernelTimes(path string) (created, changed time.Time) {
	var s unix.Stat_t
	if unix.Lstat(path, &s) != nil {
		return created, changed
	}
	return created, time.Unix(s.Ctim.Unix())
}
