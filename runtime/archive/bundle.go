package archive

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"strings"
	"time"

	"berth/internal/message"
)

// Bundle combines several archives, such as the results of several jobs, into a tar archive of a single directory.
type Bundle struct {
	// Skip, if set, makes AddArchive leave out the entries that Unpack would skip in an untrusted archive, such as
	// links that point outside the directory. Skip is called for each entry that's left out. Set it if Unpack must
	// accept every entry in the bundle.
	Skip func(name, reason string)

	out *tar.Writer
	dir string
	err error // see Err

	hasEntries bool
}

// SkippedListName is the file in a job's inputs that lists the entries passed to Bundle.Skip, one per line.
const SkippedListName = "skipped.txt"

// NewBundle returns a Bundle that writes to w and puts all entries under dir.
func NewBundle(w io.Writer, dir string) *Bundle {
	return &Bundle{out: tar.NewWriter(w), dir: dir}
}

// AddFile adds a regular file.
func (b *Bundle) AddFile(name string, content []byte) error {
	header := &tar.Header{
		Name:    path.Join(b.dir, name),
		Mode:    0o644,
		Size:    int64(len(content)),
		ModTime: time.Now(),
	}
	if err := b.out.WriteHeader(header); err != nil {
		return err
	}

	_, err := b.out.Write(content)
	return err
}

// AddDir adds a directory, which may stay empty.
func (b *Bundle) AddDir(name string) error {
	return b.out.WriteHeader(&tar.Header{
		Typeflag: tar.TypeDir,
		Name:     path.Join(b.dir, name),
		Mode:     0o755,
		ModTime:  time.Now(),
	})
}

// AddArchive calls write to produce a tar archive of one directory, and adds that directory under name. No entry can
// end up outside of name. If AddArchive fails, the bundle is still usable unless Err returns an error.
func (b *Bundle) AddArchive(name string, write func(io.Writer) error) error {
	reader, writer := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(writer)
		writer.CloseWithError(err)
		written <- err
	}()

	paddedFile, err := b.copyEntries(path.Join(b.dir, name), tar.NewReader(reader))
	if err == nil {
		_, err = io.Copy(io.Discard, reader) // drain the pipe so that write can finish
	}

	reader.CloseWithError(err)
	if writeErr := <-written; writeErr != nil {
		return writeErr
	}
	if err != nil {
		return err
	}

	// Pack pads a file with zeros if it shrinks while it's being read. Unpack would remove the padding, but people
	// unpack bundles with tar, which doesn't.
	if paddedFile != "" {
		return message.Errorf("%.200q shrank during the download and was padded with zeros", paddedFile).
			Advise("Download it again")
	}
	return nil
}

// copyEntries copies files, directories and links, replacing the first element of each path with dir. It returns the
// name of the last file that Pack padded with zeros, if any.
func (b *Bundle) copyEntries(dir string, in *tar.Reader) (paddedFile string, err error) {
	rename := func(name string) string {
		// Cleaning the name as an absolute path removes any leading "..".
		_, relPath, _ := strings.Cut(path.Clean("/" + name)[1:], "/")
		return path.Join(dir, relPath)
	}

	previous := "" // name of the preceding entry
	for b.err == nil {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return paddedFile, nil
		}
		if err != nil {
			return "", err
		}

		// Pack follows each padded file with a header that holds the file's real size.
		if header.PAXRecords[sizeRecord] != "" {
			paddedFile = previous
		}
		name := rename(header.Name)
		previous = name

		if reason := b.skipReason(dir, name, header); reason != "" {
			b.Skip(name, reason)
			continue
		}

		entry := &tar.Header{
			Typeflag: header.Typeflag,
			Name:     name,
			Linkname: header.Linkname,
			Size:     header.Size,
			Mode:     header.Mode & 0o777,
			ModTime:  header.ModTime,
		}
		switch header.Typeflag {
		case tar.TypeLink:
			entry.Linkname = rename(header.Linkname)
		case tar.TypeReg, tar.TypeDir, tar.TypeSymlink:
			// These need no further changes.
		default:
			continue // leave out every other type of entry
		}

		b.hasEntries = true
		b.err = b.out.WriteHeader(entry)
		if b.err == nil {
			_, b.err = io.Copy(b.out, in) // #nosec G110 -- the archive isn't compressed
		}
	}
	return "", b.err
}

// skipReason returns why an entry should be left out and passed to Skip, or "" to keep it. name is the entry's path in
// the bundle, starting with dir.
func (b *Bundle) skipReason(dir, name string, entry *tar.Header) string {
	if b.Skip == nil || entry.Typeflag == tar.TypeXGlobalHeader {
		return ""
	}
	if name == dir && entry.Typeflag != tar.TypeDir {
		return "not a directory"
	}

	// The zero unpacker applies the rules for untrusted archives.
	var untrusted unpacker
	return untrusted.skipReason(strings.TrimPrefix(name, dir+"/"), entry)
}

// Err returns the error that left an entry partly written, if any. The bundle is unusable after such an error.
func (b *Bundle) Err() error { return b.err }

// HasArchives reports whether AddArchive has added anything.
func (b *Bundle) HasArchives() bool { return b.hasEntries }

// Close writes the end of the archive.
func (b *Bundle) Close() error { return b.out.Close() }
