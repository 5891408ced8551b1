package archive

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
)

// Subtree writes the part of an archive that is at or below a name, as Pack would for that file or directory. The error is
// fs.ErrNotExist if there is no such entry.
func Subtree(w io.Writer, r io.Reader, name string) error {
	in, out, isFound := tar.NewReader(r), tar.NewWriter(w), false
	for {
		entry, err := in.Next()
		switch {
		case errors.Is(err, io.EOF) && isFound:
			if _, err := io.Copy(io.Discard, r); err != nil { // the sender may report a problem at the end
				return err
			}
			return out.Close()
		case errors.Is(err, io.EOF):
			return fs.ErrNotExist
		case err != nil:
			return err
		}
		rest, isBelow := strings.CutPrefix(entry.Name, name)
		if !isBelow || rest != "" && rest[0] != '/' {
			continue
		}
		entry.Name, isFound = path.Base(name)+rest, true
		if err := out.WriteHeader(entry); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil { // #nosec G110 -- the archive isn't compressed
			return err
		}
	}
}
