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

const retainedSnapshots = 2

// LogStore is the file with the log, the term and the vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// FatalError keeps the first error after which the server must stop.
type FatalError interface {
	Set(err error)
	Get() error // nil: the server may go on
}

// Store is Raft's log store, stable store and snapshot store. After the first failure every
// call returns an error.
type Store struct {
	dir       string
	log       LogStore
	snapshots *snapshotStore
	fatal     FatalError

	writing sync.Mutex                // one write at a time
	beganAt atomic.Pointer[time.Time] // begin of the present write; nil: nothing is being written
}

// Open checks and opens the files in dir; a new folder gets an empty log. A damaged file
// gives ErrUntrusted and isn't changed.
func Open(dir, nodeID string, logger hclog.Logger, fatal FatalError) (*Store, error) {
	if err := errors.Join(os.MkdirAll(dir, 0o700), durablefile.SyncFolder(filepath.Dir(dir))); err != nil {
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

// New is Open with another log than a file, for tests in simulated time.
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

	s.snapshots.removeIncomplete() // no other goroutine has the store yet
	return s, nil
}

// Close closes the log. A second call does nothing.
func (s *Store) Close() error { return s.log.Close() }

// Dir returns the folder of the files.
func (s *Store) Dir() string { return s.dir }

// Snapshots returns Raft's snapshots.
func (s *Store) Snapshots() raft.SnapshotStore { return s.snapshots }

// Bootstrap makes a cluster with this server as the only voter, unless the store holds a
// cluster already.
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

var termKey = []byte("CurrentTerm")

// undoPartialBootstrap resets the term after an interrupted bootstrap. Raft writes the first
// term before the configuration with the voters; a term without voters would look like a
// cluster with lost voters.
func (s *Store) undoPartialBootstrap() error {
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
	if term, err := s.GetUint64(termKey); err != nil || term == 0 {
		return nil //nolint:nilerr // without a term, no bootstrap was begun
	}
	return s.SetUint64(termKey, 0)
}

const verbRead = "read"

// call runs one operation on the log. Any error is fatal. Only an error of a read is ErrUntrusted: after
// a failed write, for example on a full disk, the log is still good.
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

	s.fatal.Set(message.Errorf("shutting down after Raft log failure: %w", err).Advise("Check the disk, then restart berthd"))
	return err
}

// read runs an operation that returns a value from the log, through Store.call.
func read[T any](s *Store, get func() (T, error)) (value T, err error) {
	err = s.call(verbRead, func() error { value, err = get(); return err })
	return value, err
}

// write runs an operation that changes the log, through Store.call, and records its start for Hanging.
func (s *Store) write(verb string, operation func() error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	now := time.Now()
	s.beganAt.Store(&now)
	defer s.beganAt.Store(nil)
	return s.call(verb, operation)
}

// Hanging returns for how long the log has waited for the disk; 0: nothing is being written.
func (s *Store) Hanging() time.Duration {
	if began := s.beganAt.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// FirstIndex returns the index of the first log entry.
func (s *Store) FirstIndex() (uint64, error) { return read(s, s.log.FirstIndex) }

// LastIndex returns the index of the last log entry.
func (s *Store) LastIndex() (uint64, error) { return read(s, s.log.LastIndex) }

// GetLog reads a log entry; raft.ErrLogNotFound is no failure of the store. After a fatal error for which Raft would
// panic, GetLog and SetUint64 end the calling goroutine of Raft: a panic would end the process without the reason.
// Closing Raft still works.
func (s *Store) GetLog(index uint64, entry *raft.Log) error {
	err := s.call(verbRead, func() error { return s.log.GetLog(index, entry) })
	if err != nil && s.fatal.Get() != nil && isCalledByProcessLogs() {
		goruntime.Goexit()
	}
	return err
}

// StoreLog writes a log entry.
func (s *Store) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs writes log entries and returns after the entries are on disk.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	return s.write("write", func() error { return s.log.StoreLogs(entries) })
}

// DeleteRange deletes the log entries between two indexes, including both.
func (s *Store) DeleteRange(from, to uint64) error {
	return s.write("truncate", func() error { return s.log.DeleteRange(from, to) })
}

// Set writes a value, such as Raft's vote.
func (s *Store) Set(key, value []byte) error {
	return s.write("write", func() error { return s.log.Set(key, value) })
}

// Get reads a value; ErrKeyNotFound is no failure of the store.
func (s *Store) Get(key []byte) ([]byte, error) {
	return read(s, func() ([]byte, error) { return s.log.Get(key) })
}

// SetUint64 writes a number, such as Raft's term. Raft 1.7.3 panics after a failed write of the
// term (Raft.setCurrentTerm).
func (s *Store) SetUint64(key []byte, value uint64) error {
	err := s.write("write", func() error { return s.log.SetUint64(key, value) })
	if err != nil && s.fatal.Get() != nil {
		goruntime.Goexit()
	}
	return err
}

// GetUint64 reads a number.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	return read(s, func() (uint64, error) { return s.log.GetUint64(key) })
}

// isCalledByProcessLogs reports whether Raft.processLogs is on the call stack. Raft 1.7.3 reads
// log entries in two places. processLogs panics after a failed read. The goroutines for
// replication need the error; otherwise closing Raft waits forever. GetLog has no argument to
// distinguish the two callers, and Raft has no option for either. If Raft changes this behaviour,
// TestRaftEndsWithFailedLog fails.
func isCalledByProcessLogs() bool {
	callers := make([]uintptr, 16)
	frames := goruntime.CallersFrames(callers[:goruntime.Callers(2, callers)])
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
