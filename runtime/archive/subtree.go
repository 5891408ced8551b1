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

// maxSubtreeLinks limits the number of symlinks that Subtree follows. Each one costs another pass over the archive.
const maxSubtreeLinks = 4

// Subtree extracts the file or directory called name from a larger archive, and writes it to w as an archive of its
// own, like the one that Pack would produce. It calls load to produce the larger archive, and calls it again for each
// symlink that it follows. It returns fs.ErrNotExist if there is no such entry.
func Subtree(w io.Writer, load func(io.Writer) error, name string) (isDir bool, err error) {
	base := path.Base(name)
	for range maxSubtreeLinks + 1 {
		reader, writer := io.Pipe()
		var loading sync.WaitGroup
		loading.Go(func() { writer.CloseWithError(load(writer)) })

		redirect, err := copySubtree(w, reader, name, base, &isDir)
		reader.Close()
		loading.Wait()
		if redirect == "" {
			return isDir, err
		}

		// The name leads through a symlink, so start over with the link resolved.
		name = redirect
	}
	return false, fs.ErrNotExist
}

// copySubtree copies the subtree at name from r to w, and renames it to base. If name leads through a symlink, it
// copies nothing and returns the name to try instead. It sets *isDir if it copies a directory.
func copySubtree(w io.Writer, r io.Reader, name, base string, isDir *bool) (redirect string, err error) {
	in := tar.NewReader(r)
	out := tar.NewWriter(w)
	found := false
	copiedPrevious := false
	for {
		entry, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}

		// A file that shrank while it was packed is followed by a header with its real size, which must stay with it.
		if entry.Typeflag == tar.TypeXGlobalHeader {
			if copiedPrevious {
				if err := out.WriteHeader(entry); err != nil {
					return "", err
				}
			}
			continue
		}

		// If this entry is a symlink at name or at one of its parents, resolve it.
		relativeLink := entry.Typeflag == tar.TypeSymlink && !path.IsAbs(entry.Linkname)
		if relativeLink && !found {
			if rest, ok := strings.CutPrefix(name+"/", entry.Name+"/"); ok {
				return path.Join(path.Dir(entry.Name), entry.Linkname, rest), nil
			}
		}

		rest, hasPrefix := strings.CutPrefix(entry.Name, name)
		inSubtree := hasPrefix && (rest == "" || rest[0] == '/')
		copiedPrevious = inSubtree
		if !inSubtree {
			continue
		}

		entry.Name = base + rest
		found = true
		*isDir = *isDir || entry.Typeflag == tar.TypeDir
		if err := out.WriteHeader(entry); err != nil {
			return "", err
		}
		if _, err := io.Copy(out, in); err != nil { // #nosec G110 -- the archive isn't compressed
			return "", err
		}
	}
	if !found {
		return "", fs.ErrNotExist
	}

	// Read to the end, because r may still return an error after the last entry.
	if _, err := io.Copy(io.Discard, r); err != nil {
		return "", err
	}
	return "", out.Close()
}
