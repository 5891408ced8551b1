// Package raftstore stores the Raft log, term, vote and snapshots on disk. Everything is checksummed and verified at
// startup, so corruption is caught before the server votes or serves requests.
package raftstore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"berth/internal/durablefile"
	"berth/internal/message"
)

// retainedSnapshots is the number of snapshots to keep on disk.
const retainedSnapshots = 2

// LogStore stores Raft's log, term and vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// FatalError holds the first error that requires the server to stop.
type FatalError interface {
	Set(err error)
	// Get returns the error, or nil if the server can keep running.
	Get() error
}

// Store is Raft's log store, stable store and snapshot store. After the first failure, every call returns an error.
type Store struct {
	dir       string
	log       LogStore
	snapshots *snapshotStore
	fatal     FatalError

	writeMu    sync.Mutex                // serializes writes
	writeStart atomic.Pointer[time.Time] // when the current write started, or nil if there is none
}

// Open verifies and opens the files in dir, creating an empty log if the directory is new. If a file is corrupt, Open
// leaves it untouched and returns ErrUntrusted.
func Open(dir, nodeID string, logger hclog.Logger, fatal FatalError) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create Raft directory: %w", err)
	}
	if err := durablefile.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, fmt.Errorf("create Raft directory: %w", err)
	}

	if err := checkOwner(dir, nodeID); err != nil {
		return nil, err
	}

	log, err := openBoltLog(filepath.Join(dir, logFile))
	if err != nil {
		return nil, err
	}
	return New(dir, log, logger, fatal)
}

// New is like Open, but uses the given log instead of a file. It lets tests run in simulated time.
func New(dir string, log LogStore, logger hclog.Logger, fatal FatalError) (*Store, error) {
	s := &Store{dir: dir, log: log, fatal: fatal}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, logger)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshots in %s: %w", dir, err), log.Close())
	}

	s.snapshots = &snapshotStore{
		FileSnapshotStore: files,
		dir:               filepath.Join(dir, "snapshots"),
		writing:           map[string]bool{},
	}

	if err := s.checkHistory(); err != nil {
		return nil, errors.Join(err, log.Close())
	}

	s.snapshots.removeIncomplete() // no lock is needed, since nothing else can use s yet
	return s, nil
}

// Close closes the log. A second call does nothing.
func (s *Store) Close() error { return s.log.Close() }

// Dir returns the directory that holds the store's files.
func (s *Store) Dir() string { return s.dir }

// Snapshots returns the snapshot store to give to Raft.
func (s *Store) Snapshots() raft.SnapshotStore { return s.snapshots }

// Bootstrap creates a cluster with this server as its only voter, unless the store already holds a cluster.
func (s *Store) Bootstrap(conf *raft.Config, transport raft.Transport) error {
	if err := s.undoPartialBootstrap(); err != nil {
		return err
	}

	exists, err := raft.HasExistingState(s, s, s.snapshots)
	if err != nil {
		return err
	}

	if !exists {
		alone := raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: transport.LocalAddr()}}}
		if err := raft.BootstrapCluster(conf, s, s, s.snapshots, transport, alone); err != nil {
			return fmt.Errorf("bootstrap single-server cluster: %w", err)
		}
	}
	return s.MarkOwner(string(conf.LocalID))
}

// termKey is the key under which Raft stores its current term.
var termKey = []byte("CurrentTerm")

// undoPartialBootstrap resets the term after an interrupted bootstrap. Raft writes the first term before the
// configuration that lists the voters, and a term alone would look like a cluster that has lost its voters.
func (s *Store) undoPartialBootstrap() error {
	// A log entry, a snapshot or an owner means that there's nothing to undo.
	last, err := s.LastIndex()
	if err != nil || last > 0 {
		return err
	}

	snapshots, err := s.snapshots.List()
	if err != nil || len(snapshots) > 0 {
		return err
	}

	owned, err := HasOwner(s.dir)
	if err != nil || owned {
		return err
	}

	term, err := s.GetUint64(termKey)
	if err != nil || term == 0 {
		return nil //nolint:nilerr // without a term, no bootstrap was started
	}
	return s.SetUint64(termKey, 0)
}

// verbRead is the verb that tells Store.call that an operation is a read.
const verbRead = "read"

// call runs an operation on the log, and treats any error other than "not found" as fatal. verb names the operation in
// error messages. Only read errors are marked as ErrUntrusted: after a failed write, such as on a full disk, the log is
// still intact.
func (s *Store) call(verb string, operation func() error) error {
	if err := s.fatal.Get(); err != nil {
		return err
	}

	err := recoverFault(operation)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, ErrKeyNotFound) {
		return err
	}

	err = fmt.Errorf("%s %s: %w", verb, filepath.Join(s.dir, logFile), err)
	if verb == verbRead {
		err = Untrusted(err)
	}

	fatal := message.Errorf("shutting down after Raft log failure: %w", err).
		Advise("Check the disk, then restart berthd")
	s.fatal.Set(fatal)
	return err
}

// read is Store.call for an operation that returns a value.
func read[T any](s *Store, get func() (T, error)) (value T, err error) {
	err = s.call(verbRead, func() error {
		value, err = get()
		return err
	})
	return value, err
}

// write is Store.call for an operation that changes the log. It records the start time, which Store.Hanging uses.
func (s *Store) write(verb string, operation func() error) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()

	now := time.Now()
	s.writeStart.Store(&now)
	defer s.writeStart.Store(nil)

	return s.call(verb, operation)
}

// Hanging returns how long the current write has been waiting for the disk, or 0 if there is none.
func (s *Store) Hanging() time.Duration {
	if start := s.writeStart.Load(); start != nil {
		return time.Since(*start)
	}
	return 0
}

// FirstIndex returns the index of the first log entry.
func (s *Store) FirstIndex() (uint64, error) { return read(s, s.log.FirstIndex) }

// LastIndex returns the index of the last log entry.
func (s *Store) LastIndex() (uint64, error) { return read(s, s.log.LastIndex) }

// GetLog reads a log entry. raft.ErrLogNotFound doesn't count as a failure of the store.
//
// After a fatal error that would make Raft panic, GetLog terminates the calling goroutine instead of returning, because
// the panic would kill the process without reporting the cause. Raft can still be shut down afterward.
func (s *Store) GetLog(index uint64, entry *raft.Log) error {
	err := s.call(verbRead, func() error { return s.log.GetLog(index, entry) })
	if err != nil && s.fatal.Get() != nil && isCalledByProcessLogs() {
		goruntime.Goexit()
	}
	return err
}

// StoreLog writes a log entry.
func (s *Store) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs writes log entries, and returns once they're on disk.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	return s.write("write", func() error { return s.log.StoreLogs(entries) })
}

// DeleteRange deletes the log entries in an inclusive range of indexes.
func (s *Store) DeleteRange(from, to uint64) error {
	return s.write("truncate", func() error { return s.log.DeleteRange(from, to) })
}

// Compact deletes the log entries that the snapshot at snapshotIndex contains, except for those among the last trailing
// entries of the log. It's for snapshots that Raft didn't take itself.
func (s *Store) Compact(snapshotIndex, trailing uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if last <= trailing {
		return nil
	}

	end := min(snapshotIndex, last-trailing)
	if end < first {
		return nil
	}
	return s.DeleteRange(first, end)
}

// Set writes a value, such as Raft's vote.
func (s *Store) Set(key, value []byte) error {
	return s.write("write", func() error { return s.log.Set(key, value) })
}

// Get reads a value. ErrKeyNotFound doesn't count as a failure of the store.
func (s *Store) Get(key []byte) ([]byte, error) {
	return read(s, func() ([]byte, error) { return s.log.Get(key) })
}

// SetUint64 writes a number, such as Raft's term. Like GetLog, it terminates the calling goroutine after a fatal error,
// because Raft 1.7.3 panics if it can't write the term (in Raft.setCurrentTerm).
func (s *Store) SetUint64(key []byte, value uint64) error {
	err := s.write("write", func() error { return s.log.SetUint64(key, value) })
	if err != nil && s.fatal.Get() != nil {
		goruntime.Goexit()
	}
	return err
}

// GetUint64 reads a number written by SetUint64.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	return read(s, func() (uint64, error) { return s.log.GetUint64(key) })
}

// isCalledByProcessLogs reports whether Raft.processLogs is on the call stack.
//
// Raft 1.7.3 reads log entries in two places. processLogs panics if the read fails, whereas the replication goroutines
// need to see the error, or else shutting down Raft hangs. Neither GetLog's arguments nor Raft's options offer a better
// way to handle both. TestRaftEndsWithFailedLog fails if Raft changes this behavior.
func isCalledByProcessLogs() bool {
	const skip = 2 // runtime.Callers and this function
	callers := make([]uintptr, 16)
	n := goruntime.Callers(skip, callers)

	frames := goruntime.CallersFrames(callers[:n])
	for {
		frame, more := frames.Next()
		if strings.HasSuffix(frame.Function, "raft.(*Raft).processLogs") {
			return true
		}
		if !more {
			return false
		}
	}
}
