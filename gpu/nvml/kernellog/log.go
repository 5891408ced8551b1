package kernellog

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Limits on the number of records per Read. The first Read's limit covers the largest possible kernel log (32 MiB).
const (
	maxRecords      = 20_000
	maxFirstRecords = 1 << 20
)

// endOfLog is a special sequence number that stands for the end of the log, wherever that is at the first Read after
// Open. Position.SkipExisting stores it.
const endOfLog = 1<<64 - 1

// Log reads the NVIDIA driver's error reports from the kernel log. The log consists of records, one per message, each
// with a sequence number. Log saves its position in a file, so it returns each report only once, even across restarts
// of this process.
type Log struct {
	reader   *reader
	parser   parser
	position Position
	next     uint64 // sequence number of the first record that Read hasn't returned, or endOfLog
	hasRead  bool   // whether a Read has succeeded
}

// Batch is the result of a Read.
type Batch struct {
	Reports []Report
	IsOld   bool // whether the records were written before Open
	HasGap  bool // whether the kernel has overwritten unread records since the previous Read
}

// Open opens the log at path, which is normally /dev/kmsg, and resumes from the saved position.
func Open(path string, position Position) (*Log, error) {
	r, err := openReader(path)
	if err != nil {
		return nil, err
	}
	return &Log{reader: r, position: position, next: position.load()}, nil
}

// Read returns the reports in any new records, without blocking. It drops reports from before the driver was last
// loaded. Call Commit once the reports have been handled.
func (l *Log) Read() (Batch, error) {
	batch := Batch{IsOld: !l.hasRead}
	limit := maxRecords
	if batch.IsOld {
		limit = maxFirstRecords
	}

	// Records before firstNew have already been handled. end advances to just past the last record in the log.
	firstNew := l.next
	end := l.next
	if firstNew == endOfLog {
		end = 0 // every record is skipped, so the real end isn't known yet
	}

	for range limit {
		r, ok, err := l.reader.next()
		if err != nil {
			return Batch{}, fmt.Errorf("read kernel log: %w", err)
		}
		if !ok {
			break
		}

		end = max(end, r.sequence+1)
		if r.sequence < firstNew {
			continue
		}

		report := l.parser.parse(r.text)
		switch report.Kind {
		case driverLoaded:
			batch.Reports = nil
		case Xid, OffTheBus, FatalSXid:
			batch.Reports = append(batch.Reports, report)
		}
	}

	batch.HasGap = l.reader.hasGap
	l.next = end
	l.hasRead = true
	l.reader.hasGap = false
	return batch, nil
}

// Commit records that the reports from all earlier calls to Read have been handled.
func (l *Log) Commit() error { return l.position.store(l.next) }

// Close closes the log.
func (l *Log) Close() error { return unix.Close(l.reader.fd) }

// Position is a file that stores the sequence number of the first unhandled record.
type Position struct {
	Path   string // if empty, nothing is stored
	BootID string // stored too, because sequence numbers start over at each boot
}

// SkipExisting makes the next Open during this boot skip all records written up to that point. Use it when errors are
// being reported some other way. Replaying them later could mark GPUs as faulty after an operator has repaired them.
func (p Position) SkipExisting() error { return p.store(endOfLog) }

// Create creates the file if it doesn't exist, so that a position can still be stored later if the disk fills up.
func (p Position) Create() error {
	if _, err := os.Stat(p.Path); err == nil {
		return nil
	}
	return p.store(0)
}

// load returns the stored sequence number, or 0 if none was stored during this boot.
func (p Position) load() (sequence uint64) {
	text, err := os.ReadFile(p.Path)
	if err != nil {
		return 0
	}

	var bootID string
	_, err = fmt.Sscanf(string(text), "%d %q", &sequence, &bootID)
	if err != nil || bootID != p.BootID {
		return 0
	}
	return sequence
}

// store overwrites the file in place, which works even on a full disk. It needs no fsync, because the position is
// worthless after the host crashes.
func (p Position) store(sequence uint64) error {
	if p.Path == "" {
		return nil
	}

	file, err := os.OpenFile(p.Path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%020d %q\n", sequence, p.BootID)
	return errors.Join(err, file.Close())
}
