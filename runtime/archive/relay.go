package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"fmt"
	"io"
	"path"
)

// Relay reads an archive of one file or directory from r and writes it to w, renaming that file or directory to o.Name,
// which must be set. It's used to copy from one container to another. It applies Unpack's rules for untrusted archives,
// so the sender can't make the receiver write outside of o.Name.
func Relay(r io.Reader, w io.Writer, o Options) (Stats, error) {
	buffered := bufio.NewWriterSize(w, bufferSize)
	u := &unpacker{Options: o, entries: tar.NewReader(bufio.NewReaderSize(r, bufferSize))}
	out := tar.NewWriter(buffered)

	if err := u.relayCopy(out); err != nil {
		// Pass on what was copied, but without an end-of-archive marker.
		_ = buffered.Flush() // the copy error is the one to report
		return u.stats, err
	}

	closeErr := out.Close()
	flushErr := buffered.Flush()
	return u.stats, cmp.Or(closeErr, flushErr)
}

// relayCopy writes every entry to out under u.Name, except those that skipReason rejects.
func (u *unpacker) relayCopy(out *tar.Writer) error {
	// relPath is relative to the file or directory being copied, and is "." for that file or directory itself.
	relay := func(relPath string, entry *tar.Header) error {
		if reason := u.skipReason(relPath, entry); reason != "" {
			u.Skip(entry, reason)
			return nil
		}
		return u.writeEntry(out, relPath, entry)
	}

	// The archive starts with the file or directory being copied. top is nil if the archive is empty.
	top, err := u.first()
	if top == nil || err != nil {
		return err
	}
	if err := relay(".", top); err != nil {
		return fmt.Errorf("copy %q: %w", top.Name, err)
	}

	// A file must be the only entry, while a directory is followed by its contents.
	if top.Typeflag == tar.TypeReg {
		return u.checkEnd()
	}
	return u.forEachEntry(relay)
}

// writeEntry writes the archive's current entry and its content to out, as relPath below u.Name.
func (u *unpacker) writeEntry(out *tar.Writer, relPath string, entry *tar.Header) error {
	header := &tar.Header{
		Typeflag: entry.Typeflag,
		Name:     path.Join(u.Name, relPath),
		Linkname: entry.Linkname,
		Size:     entry.Size,
		ModTime:  entry.ModTime,
		Mode:     int64(entry.FileInfo().Mode().Perm()),
	}

	if err := out.WriteHeader(header); err != nil {
		return err
	}
	if entry.Typeflag != tar.TypeReg {
		return nil
	}
	if _, err := io.Copy(out, u.entries); err != nil {
		return err
	}

	size := u.finalSize(entry)
	u.stats.Files++
	u.stats.Bytes += size
	if size == entry.Size {
		return nil
	}

	// The file shrank while it was being packed, so its content is padded with zeros. Pass on the extra header with the
	// real size, which the receiver needs to remove the padding.
	return out.WriteHeader(sizeHeader(size))
}
