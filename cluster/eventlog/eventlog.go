// Package eventlog exports cluster events as JSON Lines files on each server, for log shippers. A server backfills
// missed events from its peers.
package eventlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"berth/internal/words"
	"berth/state"
)

const (
	maxQueued     = 100_000 // events in memory that wait for the disk or for earlier events
	batchSize     = 2000    // events in one write, and in one answer to another server
	writeInterval = 200 * time.Millisecond
	retryInterval = 2 * time.Second
	copyTimeout   = 10 * time.Second // for one answer of another server
	gapTimeout    = 2 * time.Minute  // of the search for missing events on the other servers
	flushTimeout  = 10 * time.Second

	gapWarningTime = 24 * time.Hour
)

// Log is the export of one server. The state machine queues events (Add), and Run writes them in the order of their
// numbers (Seq). At a missing number, a gap, writing stops until Run has copied the missing events from another server,
// or has given them up.
type Log struct {
	log *slog.Logger

	mu      sync.Mutex // never held during I/O, so that no disk delays the state machine
	queue   []state.EventRecord
	problem string
	gap     gapLine // the latest gap that this process has written

	writer chan struct{} // a lock with a timeout for the fields below
	files  files
	isOpen bool
	last   state.EventRecord   // in the files; Seq 0: none
	batch  []state.EventRecord // taken from the queue, and not written yet
}

// New returns the export to a directory, which is created with the first event.
func New(dir string, log *slog.Logger) *Log {
	return &Log{log: log, writer: make(chan struct{}, 1), files: files{dir: dir, maxBytes: maxFileBytes, maxFiles: maxFiles}}
}

// Add queues events. A full queue drops its oldest events, which leaves a gap for Run.
func (l *Log) Add(events []state.EventRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if excess := len(l.queue) + len(events) - maxQueued; excess > 0 {
		l.queue = l.queue[min(excess, len(l.queue)):]
	}
	for _, e := range events {
		l.queue = append(l.queue, withoutUserText(e))
	}
}

// typesWithMessage are the types of events of instances and runs whose messages are exported. These messages never quote
// the failure of a run.
var typesWithMessage = []string{"instance.created", "instance.deleted", "instance.ends_soon", "run.assigned", "run.ends_soon", "run.lost"}

// withoutUserText removes the texts that can contain a command, a variable or the output of a container.
func withoutUserText(e state.EventRecord) state.EventRecord {
	e.Notification = nil
	if e.Instance+e.Run != "" && !slices.Contains(typesWithMessage, e.Type) {
		e.Message = ""
	}
	return e
}

// Read returns up to batchSize events, beginning with the event whose Seq is "from". If the files lack this event, the
// result begins with a later one.
func (l *Log) Read(from uint64) ([]state.EventRecord, error) { return l.files.read(from, batchSize) }

// Problem returns why events can't be written at present, or which events were given up within a day; empty: no problem.
func (l *Log) Problem(now time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.problem != "":
		return fmt.Sprintf("can't export events: %s. Free up disk space or check history.events_dir", l.problem)
	case l.gap.First > 0 && now.Sub(l.gap.At) < gapWarningTime:
		return fmt.Sprintf("event export is missing events %d-%d (before %s). Check the export files on the other servers",
			l.gap.First, l.gap.Last, words.ExactTime(l.gap.At))
	}
	return ""
}

// Flush writes the queued events up to the first gap, and makes them durable. A disk that hangs delays the caller by
// flushTimeout at most.
func (l *Log) Flush() {
	done := make(chan struct{})
	timeout := time.NewTimer(flushTimeout)
	defer timeout.Stop()
	select {
	case l.writer <- struct{}{}:
	case <-timeout.C:
		return
	}
	go func() {
		defer func() { <-l.writer; close(done) }()
		_, err := l.writeQueue()
		if err == nil {
			err = l.files.sync()
		}
		l.setProblem(err)
	}()
	select {
	case <-done:
	case <-timeout.C:
	}
}

func (l *Log) setProblem(err error) {
	problem := ""
	if err != nil {
		problem = err.Error()
		l.isOpen = false // the next files.open removes an incomplete line
	}
	l.mu.Lock()
	before := l.problem
	l.problem = problem
	l.mu.Unlock()
	switch {
	case problem != "" && before == "":
		l.log.Error("failed to export events; buffering in memory (check disk space and history.events_dir)", "error", problem)
	case problem == "" && before != "":
		l.log.Info("event export resumed")
	}
}

// writeQueue writes queued events until none is left or an event is missing. It returns the number of the first missing
// event; 0: none.
func (l *Log) writeQueue() (missing uint64, err error) {
	if !l.isOpen {
		if l.last, err = l.files.open(); err != nil {
			return 0, err
		}
		l.isOpen = true
	}
	for {
		if len(l.batch) == 0 {
			l.batch = l.takeBatch()
		}
		if len(l.batch) == 0 {
			return 0, nil
		}
		if l.batch, err = l.write(l.batch); err != nil {
			return 0, err
		}
		if len(l.batch) > 0 {
			return l.last.Seq + 1, nil
		}
	}
}

func (l *Log) takeBatch() []state.EventRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := min(len(l.queue), batchSize)
	batch := l.queue[:n:n]
	l.queue = l.queue[n:]
	if len(l.queue) == 0 {
		l.queue = nil
	}
	return batch
}

// write appends the events that the files lack, up to the first gap, and returns the other events.
//
// An event with a known number but a later time than the last event belongs to another history, as after a recovery
// from an older copy of the state. The files then continue with this event.
func (l *Log) write(events []state.EventRecord) (rest []state.EventRecord, err error) {
	var lines bytes.Buffer
	encoder, last := json.NewEncoder(&lines), l.last
	encoder.SetEscapeHTML(false)
	for i, e := range events {
		if e.Seq <= last.Seq && !e.At.After(last.At) {
			continue
		}
		if last.Seq > 0 && e.Seq > last.Seq+1 {
			rest = events[i:]
			break
		}
		if err := encoder.Encode(e); err != nil {
			return events, err
		}
		last = e
	}
	if lines.Len() > 0 {
		if err := l.files.append(lines.Bytes()); err != nil {
			return events, err
		}
	}
	l.last = last
	return rest, nil
}

// gapLine stands in the files for events that this server couldn't get.
type gapLine struct {
	At      time.Time `json:"at"`
	Type    string    `json:"type"`
	First   uint64    `json:"first_seq"`
	Last    uint64    `json:"last_seq"`
	Message string    `json:"message"`
}

// writeGap gives up the events between the last written event and the next one.
func (l *Log) writeGap(next state.EventRecord) error {
	gap := gapLine{At: next.At, Type: "export.gap", First: l.last.Seq + 1, Last: next.Seq - 1}
	gap.Message = words.Count(int64(next.Seq-gap.First), "event") + " missing from this server's export and unavailable from other servers" // #nosec G115 -- a count
	line, err := json.Marshal(gap)
	if err == nil {
		err = l.files.append(append(line, '\n'))
	}
	if err == nil {
		l.log.Error(gap.Message, "first_seq", gap.First, "last_seq", gap.Last)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.last.Seq, l.gap = gap.Last, gap
	}
	return err
}
