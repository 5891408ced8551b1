package kernellog

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// The limits of the records of one Read. The first Read has room for the largest log that a kernel can have (32 MiB).
const (
	maxRecords      = 20_000
	maxFirstRecords = 1 << 20
)

// Log reads the reports of GPU errors, such as Xids, from the kernel's log. It returns each report only once, even if
// this program is restarted.
type Log struct {
	reader   *reader
	parser   parser
	position Position
	next     uint64 // sequence number of the first record that Read hasn't returned
	isRead   bool   // Read was called
}

// Batch is the result of a Read.
type Batch struct {
	Reports []Report
	IsOld   bool // the records were written before Open
	HasGap  bool // the kernel has overwritten records since the previous Read
}

// Open opens the log at path, which is /dev/kmsg on a host.
func Open(path string, position Position) (*Log, error) {
	r, err := openReader(path)
	if err != nil {
		return nil, err
	}
	return &Log{reader: r, position: position, next: position.load()}, nil
}

// Read returns the reports of new records, without reports from before the latest load of the driver. Read doesn't
// wait. After the reports are handled, the caller calls Commit.
func (l *Log) Read() (Batch, error) {
	batch := Batch{IsOld: !l.isRead}
	limit := maxRecords
	if batch.IsOld {
		limit = maxFirstRecords
	}

	first := l.next
	end := l.next
	if first == endOfLog {
		end = 0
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
		if r.sequence < first {
			continue
		}

		switch report := l.parser.parse(r.text); report.Kind {
		case driverLoaded:
			batch.Reports = nil
		case Xid, OffTheBus, FatalSXid:
			batch.Reports = append(batch.Reports, report)
		}
	}

	batch.HasGap = l.reader.hasGap
	l.next = end
	l.isRead = true
	l.reader.hasGap = false
	return batch, nil
}

// Commit stores that the reports of all earlier calls of Read are handled.
func (l *Log) Commit() error { return l.position.store(l.next) }

// Close closes the log.
func (l *Log) Close() error { return unix.Close(l.reader.fd) }

// Position is the file with the sequence number of the first record that isn't handled.
type Position struct {
	Path   string // empty: no file
	BootID string // sequence numbers start again at each boot
}

// endOfLog is the position after all records that exist at the next Open.
const endOfLog = 1<<64 - 1

// SkipExisting makes the next Open in this boot skip all records that exist then. The caller has learnt of these errors
// in another way, and an operator may have repaired the GPUs since.
func (p Position) SkipExisting() error { return p.store(endOfLog) }

// Create creates the file if there is none, so that a position can be stored later on a full disk.
func (p Position) Create() error {
	if _, err := os.Stat(p.Path); err == nil {
		return nil
	}
	return p.store(0)
}

// load returns 0 if there is no position of this boot.
func (p Position) load() (sequence uint64) {
	text, _ := os.ReadFile(p.Path) // without the file, the text has no position
	var bootID string
	if _, err := fmt.Sscanf(string(text), "%d %q", &sequence, &bootID); err != nil || bootID != p.BootID {
		return 0
	}
	return sequence
}

// store overwrites the file in place, which works on a full disk too. The position needs no fsync, because the position
// is worthless after a crash of the host.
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
