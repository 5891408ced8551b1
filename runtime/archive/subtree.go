package archive

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"
)

// maxSubtreeLinks limits the links that Subtree follows. Each costs another pass over the archive.
const maxSubtreeLinks = 4

// Subtree writes the part of an archive that's at or under name, as Pack would for that file or directory. It calls
// load to produce the whole archive. It returns fs.ErrNotExist if there is no such entry.
func Subtree(w io.Writer, load func(io.Writer) error, name string) (err error) {
	base := path.Base(name)
	for range maxSubtreeLinks + 1 {
		all, writer := io.Pipe()
		var loading sync.WaitGroup
		loading.Go(func() { writer.CloseWithError(load(writer)) })
		name, err = copySubtree(w, all, name, base)
		all.Close()
		if loading.Wait(); name == "" {
			return err
		}
	}
	return fs.ErrNotExist
}

// copySubtree copies the subtree at name from r to w, and renames it to base. If name leads through a symlink, it
// copies nothing and returns the name to try instead.
func copySubtree(w io.Writer, r io.Reader, name, base string) (next string, err error) {
	in := tar.NewReader(r)
	out := tar.NewWriter(w)
	found := false
	for {
		entry, err := in.Next()
		switch {
		case errors.Is(err, io.EOF) && found:
			if _, err := io.Copy(io.Discard, r); err != nil { // the sender may report a problem at the end
				return "", err
			}
			return "", out.Close()
		case errors.Is(err, io.EOF):
			return "", fs.ErrNotExist
		case err != nil:
			return "", err
		}

		if rest, ok := strings.CutPrefix(name+"/", entry.Name+"/"); ok && !found && entry.Typeflag == tar.TypeSymlink && !path.IsAbs(entry.Linkname) {
			return path.Join(path.Dir(entry.Name), entry.Linkname, rest), nil
		}

		rest, isBelow := strings.CutPrefix(entry.Name, name)
		if !isBelow || rest != "" && rest[0] != '/' {
			continue
		}

		entry.Name = base + rest
		found = true
		if err := out.WriteHeader(entry); err != nil {
			return "", err
		}
		if _, err := io.Copy(out, in); err != nil { // #nosec G110 -- the archive isn't compressed
			return "", err
		}
	}
}
