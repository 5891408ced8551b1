package archive

import (
	"archive/tar"
	"errors"
	"io"
	"os"

	"berth/internal/platform"
)

// addNamedFile creates a file with the content of the archive's current entry. addFile calls it with a temporary name
// on systems that can't create unnamed files (O_TMPFILE).
func (u *unpacker) addNamedFile(name string, entry *tar.Header) error {
	mode := entry.FileInfo().Mode().Perm()
	if platform.IsWindows {
		mode |= 0o200 // otherwise the next copy couldn't replace the file
	}

	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	err = u.fill(f, entry)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return u.root.Chtimes(name, entry.ModTime, entry.ModTime)
}

// fill writes the content of the archive's current entry to an empty file, and counts the file in u.stats.
func (u *unpacker) fill(f *os.File, entry *tar.Header) error {
	w := &sparseWriter{file: f}
	from := io.Reader(u.entries)
	if u.content != nil { // a sync also hashes the content
		from = io.TeeReader(from, u.content)
	}
	if _, err := io.CopyBuffer(w, from, u.buffer); err != nil {
		return err
	}

	size := u.finalSize(entry)
	if size != w.end { // the file ends with a hole, or shrank while it was being packed
		if err := f.Truncate(size); err != nil {
			return err
		}
	}

	u.stats.Files++
	u.stats.Bytes += size
	return nil
}
