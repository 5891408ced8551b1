package gpuhistory

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"berth/internal/durablefile"
	"berth/model"
)

// FileName is the name of the history file in the data directory.
const FileName = "gpu-history"

const (
	// minGrowth is the smallest appendBudget after a rewrite, in bytes. It keeps a small file from being rewritten
	// too often.
	minGrowth = 1 << 20
	// maxLineBytes exceeds the length of any record, so a longer line must be corrupt.
	maxLineBytes = 1 << 20
)

// rewriteNeeded is an appendBudget that makes the next Save rewrite the whole file.
const rewriteNeeded = -1

// file is the history on disk. Each line is one record: a checksum, a space and JSON. Corruption therefore loses only
// the lines that it touches.
type file struct {
	path string

	mu sync.Mutex
	// appendBudget is how many more bytes may be appended. Once it's negative, the next Save rewrites the whole file.
	appendBudget int
}

// Open reads the history from a data directory. It never fails: unreadable parts are logged and skipped.
func Open(dir string, log *slog.Logger) *Store {
	s := New()
	s.file = &file{path: filepath.Join(dir, FileName), appendBudget: rewriteNeeded}

	// Remove temporary files left by a crash during Save. Errors are ignored, because the next start tries again.
	leftovers, _ := filepath.Glob(s.file.path + ".new-*")
	for _, path := range leftovers {
		_ = os.Remove(path)
	}

	damaged, err := readRecords(s.file.path, func(r record) { s.merge(r) })
	readFailed := err != nil && !errors.Is(err, fs.ErrNotExist)
	if damaged > 0 || readFailed {
		log.Warn("failed to read some GPU history; the timeline may have gaps",
			"file", s.file.path, "damaged_lines", damaged, "error", err)
	}
	return s
}

// readRecords calls add for each intact record in the file at path, and counts the damaged lines.
func readRecords(path string, add func(record)) (damaged int, err error) {
	f, err := os.Open(path) // #nosec G304 -- below the operator's data_dir
	if err != nil {
		return 0, err
	}
	defer f.Close()

	lines := bufio.NewReaderSize(f, maxLineBytes)
	for {
		// ReadSlice returns what it has read even on an error, such as a last line without a newline.
		line, err := lines.ReadSlice('\n')
		if r, ok := parseRecord(line); ok {
			add(r)
		} else if len(line) > 0 {
			damaged++
		}

		if errors.Is(err, io.EOF) {
			return damaged, nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return damaged, err
		}
	}
}

// parseRecord decodes a line of the file, and reports whether it's intact.
func parseRecord(line []byte) (r record, ok bool) {
	line = bytes.TrimSuffix(line, []byte("\n"))
	sum, text, _ := bytes.Cut(line, []byte(" "))
	if string(sum) != checksum(text) {
		return record{}, false
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return record{}, false
	}
	return r, true
}

func checksum(text []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) }

func writeRecords(to io.Writer, records []record) (size int, err error) {
	w := bufio.NewWriter(to)
	for _, r := range records {
		text, err := json.Marshal(r)
		if err != nil {
			return size, err
		}
		n, _ := fmt.Fprintf(w, "%s %s\n", checksum(text), text) // Flush returns the error
		size += n
	}
	return size, w.Flush()
}

// Save appends the unsaved changes to the file. It rewrites the whole file instead after startup, after an error, and
// once the file has doubled in size. Rewriting bounds the file's size, and avoids appending to a half-written line.
func (s *Store) Save() (err error) {
	f := s.file
	f.mu.Lock()
	defer f.mu.Unlock()

	rewrite := f.appendBudget < 0

	s.mu.Lock()
	records := s.unsaved
	s.unsaved = nil
	if rewrite {
		everyDay := func(model.Day) bool { return true }
		records = s.records(everyDay)
	}
	s.mu.Unlock()

	if rewrite {
		err = f.replace(records)
	} else if len(records) > 0 {
		err = f.append(records)
	}
	if err != nil {
		f.appendBudget = rewriteNeeded
		return fmt.Errorf("save GPU history: %w", err)
	}
	return nil
}

// hasUnsavedActivity reports whether Save has more to write than that GPUs had no load.
func (s *Store) hasUnsavedActivity() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.ContainsFunc(s.unsaved, func(r record) bool { return r.Load == nil || r.Load.isBusy() })
}

// replace rewrites the file with records, and sets the budget so that appends can double its size.
func (f *file) replace(records []record) error {
	return durablefile.WriteFrom(f.path, func(w io.Writer) error {
		size, err := writeRecords(w, records)
		f.appendBudget = max(size, minGrowth)
		return err
	})
}

// append adds records to the file without syncing it, so a power failure may lose the last lines.
func (f *file) append(records []record) error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}

	size, err := writeRecords(out, records)
	f.appendBudget -= size
	return errors.Join(err, out.Close())
}
