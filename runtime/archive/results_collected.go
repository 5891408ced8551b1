package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"berth/internal/words"
)

// A job's results can include files that berth collected by itself, which not every reader of the results may see. A
// node starts such an archive with a mark: a global header that lists the other, "declared" top-level entries. The mark
// is part of the archive, so that it's also right for a backup, however old. Servers remove it.

const (
	markName       = "berth-collected"
	declaredRecord = "BERTH.declared" // the names, separated by slashes, in base64
	missingRecord  = "BERTH.missing"  // Mark.Missing
	backupRecord   = "BERTH.backup"   // present if Mark.IsBackup is set
	tarBlockSize   = 512
)

// Mark describes an archive of results that has collected files.
type Mark struct {
	// Declared lists the top-level entries that berth didn't collect by itself.
	Declared []string
	// Missing names the largest collected files that aren't in the archive, for the user. It's empty if there are none.
	Missing string
	// IsBackup is set if the files in Missing were too large for a backup. Otherwise, there were too many to search.
	IsBackup bool
}

// MarkCollected returns a writer that puts the mark before the archive that's written to it. It writes nothing to w
// until the archive starts.
func MarkCollected(w io.Writer, mark Mark) io.Writer {
	return &marker{w: w, mark: mark}
}

type marker struct {
	w      io.Writer
	mark   Mark
	marked bool
}

func (m *marker) Write(p []byte) (int, error) {
	if !m.marked && len(p) > 0 {
		m.marked = true
		if err := m.writeMark(); err != nil {
			return 0, err
		}
	}
	return m.w.Write(p)
}

func (m *marker) writeMark() error {
	names := base64.StdEncoding.EncodeToString([]byte(strings.Join(m.mark.Declared, "/")))
	header := &tar.Header{
		Typeflag:   tar.TypeXGlobalHeader,
		Name:       markName,
		PAXRecords: map[string]string{declaredRecord: names},
	}
	if m.mark.Missing != "" {
		header.PAXRecords[missingRecord] = m.mark.Missing
	}
	if m.mark.IsBackup {
		header.PAXRecords[backupRecord] = "true"
	}

	out := tar.NewWriter(m.w)
	if err := out.WriteHeader(header); err != nil {
		return err
	}
	return out.Flush()
}

// CopyResults calls write to produce an archive of results, and copies it to w without the mark. Unless withCollected is
// set, it also leaves out the collected files. It returns the mark, or nil if there are no collected files.
func CopyResults(w io.Writer, write func(io.Writer) error, withCollected bool) (*Mark, error) {
	reader, writer := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(writer)
		writer.CloseWithError(err)
		written <- err
	}()

	in := bufio.NewReaderSize(reader, bufferSize)
	mark, err := ReadMark(in)
	switch {
	case err != nil: // returned below, once write has finished
	case mark != nil && !withCollected:
		err = copyDeclared(w, in, mark.Declared)
	default:
		_, err = io.Copy(w, in)
	}

	reader.CloseWithError(err) // unblocks write if the copy failed
	if writeErr := <-written; writeErr != nil {
		return mark, writeErr
	}
	return mark, err
}

// ReadMark consumes an archive's mark. It returns nil if there is none.
func ReadMark(in *bufio.Reader) (*Mark, error) {
	// Look at one more byte at a time, so that the start of an archive without a mark isn't held back.
	for n := 1; n <= len(markName); n++ {
		start, _ := in.Peek(n) // the next read returns the error again
		if string(start) != markName[:n] {
			return nil, nil
		}
	}

	var mark bytes.Buffer
	header, err := tar.NewReader(io.TeeReader(in, &mark)).Next()
	if err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}

	// The tar reader stops at the end of the header's data, so skip to the end of that block.
	padding := (tarBlockSize - mark.Len()%tarBlockSize) % tarBlockSize
	if _, err := in.Discard(padding); err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}

	names, err := base64.StdEncoding.DecodeString(header.PAXRecords[declaredRecord])
	if err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}

	// The text comes from a node, and ends up in messages and in the cluster's state.
	missing := words.Sanitize(strings.ToValidUTF8(header.PAXRecords[missingRecord], "?"))
	return &Mark{
		Declared: strings.Split(string(names), "/"),
		Missing:  fmt.Sprintf("%.250s", missing),
		IsBackup: header.PAXRecords[backupRecord] != "",
	}, nil
}

// copyDeclared copies an archive of a directory, with only the declared entries in it.
func copyDeclared(w io.Writer, from io.Reader, names []string) error {
	declared := map[string]bool{}
	for _, name := range names {
		declared[name] = true
	}

	in := tar.NewReader(from)
	out := tar.NewWriter(w)
	wanted := false
	for {
		entry, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}

		// A global header belongs to the file before it (see sizeRecord).
		if entry.Typeflag != tar.TypeXGlobalHeader {
			_, relPath, _ := strings.Cut(path.Clean(entry.Name), "/")
			top, _, _ := strings.Cut(relPath, "/")
			isRoot := top == ""
			wanted = isRoot || declared[top]
		}
		if !wanted {
			continue
		}

		if err := out.WriteHeader(entry); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil { // #nosec G110 -- the archive isn't compressed
			return err
		}
	}

	if err := out.Close(); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, from) // lets the archive's writer finish
	return err
}
