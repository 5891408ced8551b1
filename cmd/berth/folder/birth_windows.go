package folder

import (
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// birth returns a string made of the directory's file ID and creation time, or "" if they're unknown. The string
// distinguishes the directory from a later one at the same path, which must not inherit the user's approvals.
func (f *Folder) birth() string {
	dir, err := os.Open(f.Path)
	if err != nil {
		return ""
	}
	defer dir.Close()

	var s windows.ByHandleFileInformation
	err = windows.GetFileInformationByHandle(windows.Handle(dir.Fd()), &s)
	if err != nil || (s.FileIndexHigh == 0 && s.FileIndexLow == 0) {
		return ""
	}
	return fmt.Sprintf("%d.%d %d", s.FileIndexHigh, s.FileIndexLow, s.CreationTime.Nanoseconds())
}

// kernelTimes returns the timestamps that berth trusts to be set by the kernel. changed is when the file's metadata
// last changed, or zero if that's unknown. created is always zero, because programs can set the creation time on
// Windows.
func kernelTimes(path string) (created, changed time.Time) {
	f, err := os.Open(path)
	if err != nil {
		return created, changed
	}
	defer f.Close()

	var info struct { // FILE_BASIC_INFO
		_       [3]int64
		changed windows.Filetime
		_       int64
	}

	buffer := (*byte)(unsafe.Pointer(&info)) // #nosec G103 -- the size is passed too
	size := uint32(unsafe.Sizeof(info))
	if windows.GetFileInformationByHandleEx(windows.Handle(f.Fd()), windows.FileBasicInfo, buffer, size) != nil {
		return created, changed
	}
	return created, time.Unix(0, info.changed.Nanoseconds())
}
