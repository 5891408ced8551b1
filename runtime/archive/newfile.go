package archive

import (
	"archive/tar"
	"errors"
	"io"
	"os"
)

// addNamedFile creates a file with the content of the current entry of the archive. addFile calls it with a temporary name
// if the system can't create a file without a name (O_TMPFILE).
func (u *unpacker) addNamedFile(name string, entry *tar.Header) error {
	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, entry.FileInfo().Mode().Perm())
	if err != nil {
		return err
	}
	return errors.Join(u.fill(f, entry), f.Close())
}

// fill writes the content of an entry to an empty file, and sets the modification time.
func (u *unpacker) fill(f *os.File, entry *tar.Header) error {
	w := &sparseWriter{file: f}
	if _, err := io.CopyBuffer(w, u.entries, u.buffer); err != nil {
		return err
	}
	size := u.finalSize(entry)
	if size != w.end { // the file ends with a hole, or has become shorter while it was packed
		if err := f.Truncate(size); err != nil {
			return err
		}
	}
	u.stats.Files++
	u.stats.Bytes += size
	return setTime(f, entry.ModTime)
}
