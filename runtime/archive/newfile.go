package archive

import (
	"archive/tar"
	"errors"
	"io"
	"os"

	"berth/internal/platform"
)

// addNamedFile creates a file with the content of the current entry of the archive. addFile calls it with a temporary name
// if the system can't create a file without a name (O_TMPFILE).
func (u *unpacker) addNamedFile(name string, entry *tar.Header) error {
	mode := entry.FileInfo().Mode().Perm()
	if platform.IsWindows {
		mode |= 0o200 // the next copy couldn't replace a read-only file
	}

	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if err := errors.Join(u.fill(f, entry), f.Close()); err != nil {
		return err
	}
	return u.root.Chtimes(name, entry.ModTime, entry.ModTime)
}

// fill writes the content of an entry to an empty file.
func (u *unpacker) fill(f *os.File, entry *tar.Header) error {
	w := &sparseWriter{file: f}
	from := io.Reader(u.entries)
	if u.content != nil {
		from = io.TeeReader(from, u.content)
	}
	if _, err := io.CopyBuffer(w, from, u.buffer); err != nil {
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
	return nil
}
