package raftstore

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"berth/internal/durablefile"
	"berth/internal/message"
)

// ErrKeyNotFound is returned for a key that has no value. Raft recognizes it by its message.
var ErrKeyNotFound = raftboltdb.ErrKeyNotFound

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// boltLog is a raftboltdb.BoltStore with checksums. It stores Raft's term and vote together as a single value, so that
// a corrupt key can't make the vote disappear unnoticed.
type boltLog struct {
	*raftboltdb.BoltStore

	mu     sync.Mutex
	values map[string][]byte // Raft's term and vote, as last written
}

// valuesKey is the key under which boltLog.values is stored, as JSON followed by a checksum.
var valuesKey = []byte("values")

// boltOptions returns the options for opening the log. The freelist isn't stored in the file. Instead, bbolt rebuilds
// it at startup, so a corrupt freelist can't cause pages to be lost.
func boltOptions() *bbolt.Options {
	return &bbolt.Options{
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		Timeout:        time.Nanosecond, // don't wait for another process to release the file lock
	}
}

// openBoltLog opens the log at path, creating it if it's missing. If it's corrupt, openBoltLog leaves it untouched and
// returns ErrUntrusted.
func openBoltLog(path string) (*boltLog, error) {
	if isMissingOrEmpty(path) {
		// This must be the first start, because checkOwner has already ruled out a lost log.
		if err := createBoltLog(path); err != nil {
			return nil, fmt.Errorf("create Raft log: %w", err)
		}
	}

	l := &boltLog{values: map[string][]byte{}}
	err := recoverFault(func() error { return l.check(path) })
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, message.Errorf("Raft log %s is locked by another process", path).
			Advise("Stop the other berthd first")
	}
	if err != nil {
		return nil, damaged(path, err)
	}

	// Opening the file for writing also commits a transaction, which syncs the file. That matters if an fsync failed
	// before this start, because l.check may then have read data that was only in the page cache.
	err = recoverFault(func() (err error) {
		l.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
		return err
	})
	if errors.Is(err, ErrUntrusted) {
		return nil, damaged(path, err)
	}
	if err != nil {
		return nil, message.Errorf("write Raft log %s: %w", path, withoutPath(err)).
			Advise("Check the disk, then restart berthd")
	}
	return l, nil
}

// damaged returns the ErrUntrusted error for a corrupt log.
func damaged(path string, err error) error {
	return Untrusted(fmt.Errorf("the Raft log %s is corrupt (left untouched): %w", path, err))
}

// createBoltLog atomically creates an empty log, so that a power failure can't leave a partial file.
func createBoltLog(path string) error {
	draft := path + ".new"
	if err := os.Remove(draft); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	db, err := raftboltdb.New(raftboltdb.Options{Path: draft, BoltOptions: boltOptions()})
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}

	if err := os.Rename(draft, path); err != nil {
		return err
	}
	return durablefile.SyncDir(filepath.Dir(path))
}

// StoreLog appends an entry to the log.
func (l *boltLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries in one transaction. If they would leave a gap, they replace the whole log. That happens
// after the leader has sent a snapshot.
func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}

	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if last > 0 && entries[0].Index > last+1 {
		if err := l.DeleteRange(0, last); err != nil {
			return err
		}
	}

	// Store each entry's checksum in its Extensions field. Leave out AppendedAt, which Raft needs only for metrics.
	checksummed := make([]*raft.Log, len(entries))
	for i, e := range entries {
		checksummed[i] = &raft.Log{
			Index:      e.Index,
			Term:       e.Term,
			Type:       e.Type,
			Data:       e.Data,
			Extensions: entryChecksum(e),
		}
	}
	return l.BoltStore.StoreLogs(checksummed)
}

// GetLog reads an entry and verifies its checksum.
func (l *boltLog) GetLog(index uint64, entry *raft.Log) error {
	var stored raft.Log
	if err := l.BoltStore.GetLog(index, &stored); err != nil {
		return err
	}
	if stored.Index != index || !bytes.Equal(stored.Extensions, entryChecksum(&stored)) {
		return fmt.Errorf("checksum mismatch in entry %d", index)
	}

	stored.Extensions = nil
	*entry = stored
	return nil
}

// entryChecksum returns the CRC-32C of an entry's type, index, term and data.
func entryChecksum(e *raft.Log) []byte {
	header := []byte{byte(e.Type)}
	header = binary.BigEndian.AppendUint64(header, e.Index)
	header = binary.BigEndian.AppendUint64(header, e.Term)

	sum := crc32.Checksum(header, castagnoli)
	sum = crc32.Update(sum, castagnoli, e.Data)
	return binary.BigEndian.AppendUint32(nil, sum)
}

// The keys under which Raft stores its vote. It writes the term first, and then the candidate.
const (
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// Set stores a value. Setting voteTermKey also deletes voteCandidateKey. Otherwise, a crash between Raft's two writes
// would give this server's vote in the new term to the previous candidate, which may be missing committed entries.
func (l *boltLog) Set(key, value []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	values := maps.Clone(l.values)
	values[string(key)] = bytes.Clone(value)
	if string(key) == voteTermKey {
		delete(values, voteCandidateKey)
	}

	encoded, err := json.Marshal(values)
	if err != nil {
		return err
	}
	checksummed := binary.BigEndian.AppendUint32(encoded, crc32.Checksum(encoded, castagnoli))
	if err := l.BoltStore.Set(valuesKey, checksummed); err != nil {
		return err
	}

	l.values = values
	return nil
}

// Get returns the value for key, or ErrKeyNotFound.
func (l *boltLog) Get(key []byte) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if value, exists := l.values[string(key)]; exists {
		return bytes.Clone(value), nil
	}
	return nil, ErrKeyNotFound
}

// SetUint64 stores a number as 8 big-endian bytes.
func (l *boltLog) SetUint64(key []byte, value uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns a number stored by SetUint64, or ErrKeyNotFound.
func (l *boltLog) GetUint64(key []byte) (uint64, error) {
	value, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s has invalid length %d", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// withoutPath strips the path from a file error, for callers whose own message already includes it.
func withoutPath(err error) error {
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		return withPath.Err
	}
	return err
}
