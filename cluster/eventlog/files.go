package eventlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"berth/internal/durablefile"
	"berth/state"
)

// Limits of the files. A job has 5 kB of events, so the files have those of the latest 100,000 jobs.
const (
	maxFileBytes = 8 << 20
	maxFiles     = 64
)

// files is a directory of numbered files with one event in each line. Only the newest file grows. No file is ever
// renamed, so a log shipper needs no knowledge of the rotation.
type files struct {
	dir      string
	maxBytes int64 // a file of this size is complete
	maxFiles int
	newest   uint64 // number of the file that grows; set by open
}

func (f *files) path(number uint64) string {
	return filepath.Join(f.dir, fmt.Sprintf("events-%08d.jsonl", number))
}

// list returns the numbers of the files in ascending order.
func (f *files) list() (numbers []uint64, err error) {
	entries, err := os.ReadDir(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		n, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(e.Name(), "events-"), ".jsonl"), 10, 64)
		if err == nil && e.Name() == filepath.Base(f.path(n)) {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// SetAside moves the files of a directory to a new subdirectory. A host that joins another cluster must do so, because
// each cluster numbers its events from 1: old events would be mistaken for new events with the same numbers.
func SetAside(dir string) error {
	f := files{dir: dir}
	numbers, err := f.list()
	if err != nil || len(numbers) == 0 {
		return err
	}
	to, err := os.MkdirTemp(dir, "before-join-")
	if err != nil {
		return err
	}
	for _, n := range numbers {
		if err := os.Rename(f.path(n), filepath.Join(to, filepath.Base(f.path(n)))); err != nil {
			return err
		}
	}
	return durablefile.SyncFolder(dir)
}

// open removes what a crash has left of the last write, and returns the last event in the files; Seq 0: none.
func (f *files) open() (last state.EventRecord, err error) {
	numbers, err := f.list()
	if err != nil {
		return last, err
	}
	f.newest = 1
	for _, n := range slices.Backward(numbers) {
		f.newest = max(f.newest, n)
		text, err := os.ReadFile(f.path(n))
		if err != nil {
			return last, err
		}
		intact, _, _ := bytes.Cut(text, []byte{0}) // a power failure can leave zeros
		intact = intact[:bytes.LastIndexByte(intact, '\n')+1]
		if len(intact) < len(text) {
			if err := os.Truncate(f.path(n), int64(len(intact))); err != nil {
				return last, err
			}
		}
		for _, line := range slices.Backward(slices.Collect(bytes.Lines(intact))) {
			if r := (state.EventRecord{}); seqOf(line) > 0 && json.Unmarshal(line, &r) == nil {
				return r, nil
			}
		}
	}
	return last, nil
}

// seqOf returns the number of the event in a line without decoding the whole line; 0: the line has no event.
func seqOf(line []byte) uint64 {
	rest, isEvent := bytes.CutPrefix(line, []byte(`{"seq":`))
	digits, _, _ := bytes.Cut(rest, []byte(","))
	if seq, err := strconv.ParseUint(string(digits), 10, 64); isEvent && err == nil {
		return seq
	}
	return 0
}

// append writes lines to the newest file. After an error, call open again. The file is opened for each call, so that
// no event goes to a file that an operator has deleted.
func (f *files) append(lines []byte) error {
	info, err := os.Stat(f.path(f.newest))
	if err == nil && info.Size() >= f.maxBytes {
		if err := f.sync(); err != nil {
			return err
		}
		f.newest++
		err = fs.ErrNotExist
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = f.create()
	}
	if err != nil {
		return err
	}
	file, err := os.OpenFile(f.path(f.newest), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.Write(lines)
	return errors.Join(err, file.Close())
}

// create makes the newest file, and deletes the oldest files beyond the limit. The group may read the file, so a
// directory with the set-group-ID bit opens the events to a log shipper that isn't root.
func (f *files) create() error {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	numbers, err := f.list()
	for _, n := range numbers[:max(len(numbers)+1-f.maxFiles, 0)] {
		err = errors.Join(err, os.Remove(f.path(n)))
	}
	if err != nil {
		return err
	}
	if err := os.WriteFile(f.path(f.newest), nil, 0o600); err != nil {
		return err
	}
	return errors.Join(os.Chmod(f.path(f.newest), 0o640), durablefile.SyncFolder(f.dir)) // #nosec G302 -- see above
}

// sync makes the newest file durable.
func (f *files) sync() error {
	file, err := os.Open(f.path(f.newest))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// read returns at most limit events from a number on. If the files lack this event, the result begins with a later one.
// read may be called during a write.
func (f *files) read(from uint64, limit int) (found []state.EventRecord, err error) {
	numbers, err := f.list()
	if err != nil {
		return nil, err
	}
	for _, n := range slices.Backward(numbers) {
		text, err := os.ReadFile(f.path(n))
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return nil, err
		}
		inFile, hasEarlier := decodeEvents(text, from, limit)
		if len(inFile) > 0 {
			found = inFile
		}
		if hasEarlier {
			break
		}
	}
	return found, nil
}

// decodeEvents returns at most limit events of a file from a number on, and whether the file begins at this number or
// before. Damaged lines are skipped.
func decodeEvents(text []byte, from uint64, limit int) (found []state.EventRecord, hasEarlier bool) {
	for line := range bytes.Lines(text) {
		seq := seqOf(line)
		hasEarlier = hasEarlier || seq > 0 && seq <= from
		if r := (state.EventRecord{}); seq >= max(from, 1) && json.Unmarshal(line, &r) == nil {
			if found = append(found, r); len(found) == limit {
				break
			}
		}
	}
	return found, hasEarlier
}
