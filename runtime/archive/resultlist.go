package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// A job's results are its output files. Users often download them into the directory that they upload their code from,
// so each download leaves a result list there: a manifest of the files that it created. Uploads skip the listed files,
// and later downloads use the list to tell earlier results from the user's own files.

// ResultListName is the filename of a result list, or the prefix of the filename for lists that WithResultList writes.
// The list is stored next to the files, so it still applies after their directory is moved.
const ResultListName = ".berth-results"

const resultListComment = "# Downloaded job results. berth doesn't upload them unless you change them, commit them or delete this list.\n"

// ResultVersion returns the fingerprint that a result list stores to detect changes to a file. It uses the size and
// modification time instead of a hash, because results can be huge.
func ResultVersion(info fs.FileInfo) string {
	switch {
	case info.IsDir():
		return dirVersion
	case !info.Mode().IsRegular():
		return "link"
	}
	return fmt.Sprintf("%d@%d", info.Size(), info.ModTime().UnixNano())
}

// ResultList records the files that a download creates in a directory, which tells them apart from the user's own.
type ResultList struct {
	root     *os.Root
	files    Manifest
	changed  bool // whether files needs to be saved
	onBackup func(name, backup string)

	// isPlainCopy is set for a download that isn't a job's results. Uploads include its files, so the list only gets
	// the backups, and most copies leave no list.
	isPlainCopy bool
	// isClaimed is set if the download has all the results of the list's source (see Claim).
	isClaimed bool
}

// OpenResultList loads the directory's list, or starts a new one. When a download backs up a file that it replaces,
// onBackup is called with the name of the backup.
func OpenResultList(root *os.Root, onBackup func(name, backup string)) *ResultList {
	return &ResultList{root: root, files: LoadManifest(root, ResultListName), onBackup: onBackup}
}

// replacedMark prefixes the version of a result that replaced one of the user's files. Uploads still include such a
// result, because results often contain a copy of the code or its configuration.
const replacedMark = "replaced:"

// WriteFile adds a file with the given content.
func (l *ResultList) WriteFile(name string, content []byte) error {
	return l.add(name, func() error { return replaceFile(l.root, name, content) })
}

// SaveFile calls create to write a downloaded file that doesn't come in an archive. Like Unpack, it backs up what the
// user had under that name, and calls onBackup. create must replace an existing file, and not write to it in place.
func SaveFile(file string, onBackup func(name, backup string), create func() error) error {
	root, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	defer func() { _ = root.Close() }() // only a handle: no data is lost

	list := OpenResultList(root, onBackup)
	list.isPlainCopy = true
	addErr := list.add(filepath.Base(file), create)
	return errors.Join(addErr, list.Save())
}

// add calls create to write the named file, and records the file in the list. It backs up a file that create replaces.
// create must not write to an existing file in place, because the backup may be a hard link to that file.
func (l *ResultList) add(name string, create func() error) error {
	existing, err := l.root.Lstat(name)
	if err != nil { // there's nothing to replace
		if err := create(); err != nil {
			return err
		}
		l.recordResult(name, "")
		return nil
	}

	// Only files and symlinks get replaced: create keeps an existing directory, and fails for a device or a pipe.
	if !isFileOrSymlink(existing) {
		return create()
	}

	listed, current := l.files[name], ResultVersion(existing)
	backup, err := replaceWithBackup(l.root, name, create)

	// People download a running job's results again and again. A log that has only grown still has all of its earlier
	// version, and TensorBoard would read a backup as one more log.
	isEarlierResult := listed == current || listed == replacedMark+current
	if backup != "" && err == nil && isEarlierResult && startsWith(l.root, name, backup) {
		err = removeBackup(l.root, backup)
		backup = ""
	}

	switch {
	case err != nil && backup == "": // the file wasn't replaced
	case listed == current:
		l.recordResult(name, "")
	case isEarlierResult, backup != "":
		l.recordResult(name, replacedMark)
	}

	if backup != "" {
		// List the backup so that uploads skip it. An ignore rule that matches name wouldn't match the backup.
		l.record(backup, "")
		l.onBackup(name, backup)
	}
	return err
}

// recordResult is like record, for a file that has just been downloaded. It does nothing for a plain copy.
func (l *ResultList) recordResult(name, prefix string) {
	if l.isPlainCopy {
		return
	}

	l.record(name, prefix)
	if l.isClaimed {
		delete(l.files, originKeyPrefix+name)
	} else {
		l.files[originKeyPrefix+name] = "other"
	}
}

// record adds a file to the list, with prefix in front of its current version.
func (l *ResultList) record(name, prefix string) {
	if info, err := l.root.Lstat(name); err == nil {
		l.files[name] = prefix + ResultVersion(info)
		l.changed = true
	}
}

// Save writes the list if it has changed.
func (l *ResultList) Save() error {
	if !l.changed {
		return nil
	}
	return writeResultList(l.root, ".", l.files)
}

func writeResultList(root *os.Root, dir string, files Manifest) error {
	content := append([]byte(resultListComment), files.Encode()...)
	return replaceFile(root, path.Join(dir, ResultListName), content)
}

// WithResultList calls write to produce an archive of one directory, and copies the archive to w. It appends a result
// list, for people who unpack the archive with other tools. If the archive is truncated, so is the output.
func WithResultList(w io.Writer, write func(io.Writer) error) error {
	reader, writer := io.Pipe()
	copied := make(chan error, 1)
	go func() {
		out := bufio.NewWriterSize(w, bufferSize)
		appendErr := appendResultList(out, reader)
		flushErr := out.Flush() // pass on whatever was copied, even after an error
		err := cmp.Or(appendErr, flushErr)
		reader.CloseWithError(err)
		copied <- err
	}()

	writeErr := write(writer)
	_ = writer.Close() // closing a pipe never fails
	copyErr := <-copied
	return cmp.Or(writeErr, copyErr)
}

const (
	tarBlock = 512
	// endMarkerSize is the size of the two zero blocks that end a tar archive.
	endMarkerSize = 2 * tarBlock
	// maxStreamedList is the size in bytes at which appendResultList stops adding entries to its list. It limits the
	// server memory that a job's filenames can use.
	maxStreamedList = 16 << 20
)

// appendResultList copies an archive from r to w, and inserts a list of its entries before the end-of-archive marker.
func appendResultList(w io.Writer, r io.Reader) error {
	// Everything that the tar reader consumes is passed on to w, except that the last endMarkerSize bytes are held
	// back. When the reader reaches the end, those bytes are the marker, which the list can then replace.
	held := &holdingWriter{w: w}
	in := tar.NewReader(io.TeeReader(r, held))

	// Build the list while the archive streams through.
	list := []byte(resultListComment)
	var (
		top          string    // the archive's top-level directory
		newest       time.Time // the latest modification time, which the list also uses
		hasEndMarker bool
	)
	for {
		entry, err := in.Next()
		if err != nil {
			// Next also returns io.EOF for an archive that's cut off between entries, so check that the marker was
			// read.
			hasEndMarker = errors.Is(err, io.EOF) && held.total-held.contentEnd >= endMarkerSize
			break
		}

		dir, relPath, ok := strings.Cut(path.Clean(entry.Name), "/")
		if ok && len(list) < maxStreamedList {
			top = dir
			line := Manifest{relPath: ResultVersion(entry.FileInfo())}
			list = append(list, line.Encode()...)
		}
		if entry.ModTime.After(newest) {
			newest = entry.ModTime
		}
		held.contentEnd = held.total + entry.Size // so far, only the entry's header has been read
	}

	// If the archive is incomplete or has nothing to list, pass the rest through unchanged.
	if !hasEndMarker || top == "" {
		_, err := io.Copy(w, io.MultiReader(&held.tail, r))
		return cmp.Or(held.err, err)
	}

	// Write the list in place of the held-back marker. The hash in its name keeps two archives from overwriting each
	// other's lists if they're unpacked in the same place.
	name := fmt.Sprintf("%s/%s-%.4x", top, ResultListName, sha256.Sum256(list))
	header := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(list)), ModTime: newest}
	out := tar.NewWriter(w)
	if err := out.WriteHeader(header); err != nil {
		return err
	}
	if _, err := out.Write(list); err != nil {
		return err
	}

	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	return out.Close()
}

// holdingWriter holds back the last two blocks written to it, which may be a tar archive's end-of-archive marker.
type holdingWriter struct {
	w          io.Writer
	tail       bytes.Buffer // the bytes being held back
	total      int64        // the number of bytes received
	contentEnd int64        // the offset at which the latest entry's content ends
	err        error
}

func (h *holdingWriter) Write(p []byte) (int, error) {
	h.total += int64(len(p))
	h.tail.Write(p)
	excess := max(0, h.tail.Len()-endMarkerSize)
	_, h.err = h.w.Write(h.tail.Next(excess))
	return len(p), h.err
}
