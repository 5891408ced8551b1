package folder

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"
)

// birth returns the file id and the creation time of the directory; empty: unknown. They distinguish the directory
// from a later one at the same path, which must not inherit what the user has allowed.
func (f *Folder) birth() string {
	dir, err := os.Open(f.Path)
	if err != nil {
		return ""
	}
	defer dir.Close()
	var s windows.ByHandleFileInformation
	if err := windows.GetFileInformationByHandle(windows.Handle(dir.Fd()), &s); err != nil || s.FileIndexHigh|s.FileIndexLow == 0 {
		return ""
	}
	return fmt.Sprintf("%d.%d %d", s.FileIndexHigh, s.FileIndexLow, s.CreationTime.Nanoseconds())
}
