package resultfiles

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"berth/internal/platform"
	"berth/model/listing"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/listdir"
	"berth/runtime/outputs"
)

const bufferSize = 64 << 10

// WriteResults writes all the results, with the mark that archive.CopyResults expects. Unless withCollected is set, it
// doesn't read the files that berth collected by itself.
func (t *Tree) WriteResults(ctx context.Context, w io.Writer, withCollected bool) error {
	if !t.privacy.HasCollected {
		return t.WriteArchive(ctx, w, runtime.ResultsPath)
	}

	wanted := t
	if !withCollected {
		wanted = t.onlyDeclared()
	}
	mark := archive.Mark{Declared: t.privacy.Declared}
	return wanted.WriteArchive(ctx, archive.MarkCollected(w, mark), runtime.ResultsPath)
}

// Sizes returns the size of the files that the user chose, and of those that berth collected by itself.
func (t *Tree) Sizes() (declared, collected int64) {
	for _, e := range t.entries {
		top, _, _ := strings.Cut(e.nameInResults(), "/")
		size := min(e.Size, outputs.MaxCountedSize)
		if t.privacy.HasCollected && !slices.Contains(t.privacy.Declared, top) {
			collected += size
		} else {
			declared += size
		}
	}
	return declared, collected
}

// onlyDeclared returns the tree without the files that berth collected by itself.
func (t *Tree) onlyDeclared() *Tree {
	declared := &Tree{byPath: map[string]int{}, dir: t.dir, pack: t.pack}
	declared.add(t.entries[0]) // the results directory itself
	for _, e := range t.entries[1:] {
		top, _, _ := strings.Cut(e.nameInResults(), "/")
		if slices.Contains(t.privacy.Declared, top) {
			declared.add(e)
		}
	}
	return declared
}

// WriteArchive writes a file or directory as berth-helper tar-out does.
func (t *Tree) WriteArchive(ctx context.Context, w io.Writer, name string) error {
	first, err := t.find(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: no such file or directory", name)
	}
	if err != nil {
		return err
	}

	buffered := bufio.NewWriterSize(w, bufferSize)
	out := tar.NewWriter(buffered)
	buffer := make([]byte, bufferSize)

	// A directory's contents come right after it.
	top := t.entries[first].Path
	for i := first; i < len(t.entries) && isWithin(t.entries[i].Path, top); i++ {
		e := &t.entries[i]
		header := e.header(top, path.Base(name))
		if header == nil {
			continue
		}

		err := out.WriteHeader(header)
		if err == nil {
			err = t.copyContent(ctx, out, e, buffer)
		}
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err // without the host's path
		}
		if err != nil {
			return fmt.Errorf("archive %s: %w", e.Path, err)
		}
	}

	if err := out.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// header returns the entry's header in an archive of top, which is called topName there. It returns nil for a device,
// pipe or socket.
func (e *entry) header(top, topName string) *tar.Header {
	header := &tar.Header{Name: topName + e.Path[len(top):], ModTime: e.ModTime, Mode: int64(e.Mode.Perm())}
	switch e.Mode.Type() {
	case 0: // a regular file
		header.Typeflag = tar.TypeReg
		header.Size = e.Size
	case fs.ModeDir:
		header.Typeflag = tar.TypeDir
		header.Name += "/"
	case fs.ModeSymlink:
		header.Typeflag = tar.TypeSymlink
		header.Linkname = e.portableTarget(top)
	default:
		return nil
	}
	return header
}

var errChanged = errors.New("changed while it was being read")

// copyContent writes exactly e.Size bytes, or fails.
func (t *Tree) copyContent(ctx context.Context, w io.Writer, e *entry, buffer []byte) error {
	if e.Size == 0 || ctx.Err() != nil {
		return ctx.Err()
	}

	content := t.pack
	if content == nil { // the files are on a mounted volume
		file, err := t.open(e)
		if err != nil {
			return err
		}
		defer file.Close()
		content = file

		// Close the file as soon as ctx is done, so that a stalled client doesn't keep the volume busy.
		stop := context.AfterFunc(ctx, func() { _ = file.Close() })
		defer stop()
	}

	n, err := io.CopyBuffer(w, io.NewSectionReader(content, e.Offset, e.Size), buffer)
	if err == nil && n < e.Size {
		return errChanged
	}
	if ctx.Err() != nil {
		return ctx.Err() // cancellation closes the file, so it's the real cause of any read error
	}
	return err
}

// open opens a regular file on the volume. berth cp may have replaced it, or any of its directories, since the scan.
func (t *Tree) open(e *entry) (*os.File, error) {
	root, err := os.OpenRoot(t.dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	file, err := root.OpenFile(e.nameInResults(), platform.ReadFlags, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || info.Mode() != e.Mode || info.Size() != e.Size {
		return nil, errors.Join(errChanged, file.Close())
	}
	return file, nil
}

// List describes a file or directory as berth-helper list does.
func (t *Tree) List(name string) (*listing.Listing, error) {
	first, err := t.find(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list files: %s doesn't exist", name)
	}
	if err != nil {
		return nil, err
	}

	top := &t.entries[first]
	l := &listing.Listing{Path: name, File: top.describe(name)}
	if top.Mode.IsDir() {
		l.Entries = []listing.File{}
	}

	// Everything below a directory comes right after it. List only its own entries.
	textBytes := 0
	for i := first + 1; i < len(t.entries) && isWithin(t.entries[i].Path, top.Path); i++ {
		e := &t.entries[i]
		if path.Dir(e.Path) != top.Path {
			continue
		}

		// A listing says what type of file each link leads to.
		file := e.describe(e.Path)
		if e.Final != "" {
			final, inResults := t.byPath[e.Final]
			if !inResults {
				return nil, ErrNeedsContainer // the target may be in the image
			}
			file.TargetType = listdir.TypeOf(t.entries[final].Mode)
		}

		textBytes += len(file.Name) + len(file.Target)
		if len(l.Entries) == listing.MaxEntries || textBytes > listdir.MaxText {
			l.Truncated = true
			break
		}
		l.Entries = append(l.Entries, file)
	}
	return l, nil
}

func (e *entry) describe(name string) listing.File {
	file := listdir.Describe(path.Base(name), e.Mode, e.Size, e.ModTime)
	file.Target = e.Target
	return file
}
