package archive

import (
	"archive/tar"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// addFile adds a regular file with the content and the modification time of an entry. macOS has no files without a name,
// so a killed program leaves an incomplete file under a temporary name.
func (u *unpacker) addFile(name string, entry *tar.Header) error {
	return u.replace(name, func(temporary string) error { return u.addNamedFile(temporary, entry) })
}

// setTime sets the access and modification times of an open file.
func setTime(f *os.File, t time.Time) error {
	value := unix.NsecToTimeval(t.UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{value, value})
}
