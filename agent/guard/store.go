package guard

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/internal/durablefile"
)

// store persists the guard's deadlines. It keeps each Entry in its own file, as a line of JSON followed by a line with
// the JSON's CRC-32. It isn't safe for concurrent use.
type store struct {
	dir     string // the directory that holds the entries
	damaged string // the directory that unreadable files are moved to
}

const (
	entrySuffix = ".json"
	// maxEntryBytes limits how much of a file is read, since the guard's memory is locked into RAM.
	maxEntryBytes = 8 * maxLine
)

// openStore returns the store in dir, creating its subdirectories if necessary.
func openStore(dir string) (*store, error) {
	s := &store{dir: filepath.Join(dir, "runs"), damaged: filepath.Join(dir, "damaged")}
	for _, d := range []string{s.dir, s.damaged} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// load returns the entries for this boot. It deletes entries from other boots, and moves unreadable files to the
// damaged directory. problems has an error for each unreadable file, and for each failed deletion or move.
func (s *store) load(bootID string) (entries []Entry, problems []error, err error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, nil, err
	}

	for _, f := range files {
		path := filepath.Join(s.dir, f.Name())
		run, ok := strings.CutSuffix(f.Name(), entrySuffix)
		if !ok {
			// This is left over from an interrupted write, which was never acknowledged.
			problems = append(problems, os.RemoveAll(path))
			continue
		}

		e, err := readEntry(path, run)
		switch {
		case err != nil:
			problems = append(problems, fmt.Errorf("%s is corrupted and was moved to %s: %w", path, s.damaged, err))
			problems = append(problems, os.Rename(path, filepath.Join(s.damaged, f.Name())))
		case e.BootID != bootID:
			problems = append(problems, os.Remove(path))
		default:
			entries = append(entries, e)
		}
	}

	// Drop the nil results of deletions and moves that succeeded.
	problems = slices.DeleteFunc(problems, func(err error) bool { return err == nil })
	return entries, problems, nil
}

// readEntry reads a run's entry from path and validates it.
func readEntry(path, run string) (e Entry, err error) {
	file, err := os.Open(path) // #nosec G304 -- a file in the guard's own directory
	if err != nil {
		return e, err
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, maxEntryBytes))
	if err != nil {
		return e, err
	}

	text, sum, _ := bytes.Cut(content, []byte("\n"))
	if string(sum) != checksum(text) {
		return e, errors.New("checksum mismatch")
	}
	if err := json.Unmarshal(text, &e); err != nil {
		return e, err
	}
	if e.Run != run {
		return e, fmt.Errorf("file belongs to run %.200q", e.Run)
	}
	return e, e.Check()
}

// checksum returns the line that follows text in an entry's file.
func checksum(text []byte) string { return fmt.Sprintf("%08x\n", crc32.ChecksumIEEE(text)) }

// write atomically replaces an entry's file. If it returns nil, the entry is on disk.
func (s *store) write(e *Entry) error {
	text, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode run %s: %w", e.Run, err)
	}
	content := string(text) + "\n" + checksum(text)
	return durablefile.Write(s.path(e.Run), []byte(content))
}

// remove deletes a run's file, if it has one.
func (s *store) remove(run string) error {
	if err := os.Remove(s.path(run)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durablefile.SyncDir(s.dir)
}

func (s *store) path(run string) string { return filepath.Join(s.dir, run+entrySuffix) }

// countDamaged returns the number of unreadable files.
func (s *store) countDamaged() int {
	files, _ := os.ReadDir(s.damaged) // the count is only informational
	return len(files)
}
