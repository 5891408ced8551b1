package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
)

// ErrNotRegular means that an archive's first entry isn't a regular file.
var ErrNotRegular = errors.New("not a regular file")

// SingleFile streams the content of the first file in an archive written by Pack.
type SingleFile struct {
	Size   int64
	header *tar.Header
	u      *unpacker
}

// OpenSingle reads an archive up to the start of the first file's content.
func OpenSingle(r io.Reader) (*SingleFile, error) {
	u := &unpacker{entries: tar.NewReader(r)}
	first, err := u.next()
	if err != nil {
		return nil, err
	}
	if first == nil || first.Typeflag != tar.TypeReg {
		return nil, ErrNotRegular
	}
	return &SingleFile{Size: first.Size, header: first, u: u}, nil
}

// WriteTo writes the file's content to w. If the file shrank while Pack was reading it, WriteTo returns an error and
// withholds the last byte, so that a reader that knows the size notices the failure too.
func (f *SingleFile) WriteTo(w io.Writer) (int64, error) {
	if f.Size == 0 {
		return 0, nil
	}

	n, err := io.CopyN(w, f.u.entries, f.Size-1)
	if err != nil {
		return n, err
	}

	// Hold back the last byte until the next header has been read, because that header says whether the file shrank.
	last, err := io.ReadAll(f.u.entries)
	if err != nil {
		return n, err
	}
	if f.u.finalSize(f.header) != f.Size {
		return n, fmt.Errorf("file shrank during the copy (expected %d bytes)", f.Size)
	}

	written, err := w.Write(last)
	return n + int64(written), err
}
