package raftstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"berth/internal/words"
)

// snapshotStore is Raft's file snapshot store, with added protection for meta.json. That file has no checksum, so a
// flipped bit could change the snapshot's position in the log, or make Raft fall back to an older snapshot. The
// snapshot file itself is checksummed, so we start it with a copy of meta.json and compare the two when opening it.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string

	mu      sync.Mutex
	writing map[string]bool // IDs of the snapshots being written
}

// snapshotHeader returns the copy of meta.json that goes at the start of a snapshot file.
func snapshotHeader(meta raft.SnapshotMeta) ([]byte, error) {
	// These fields aren't known yet when the header is written.
	meta.ID = ""
	meta.Peers = nil
	meta.Size = 0
	return json.Marshal(meta)
}

// Create starts a new snapshot and writes its header.
func (s *snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64,
	servers raft.Configuration, serversIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	header, err := snapshotHeader(raft.SnapshotMeta{
		Version:            version,
		Index:              index,
		Term:               term,
		Configuration:      servers,
		ConfigurationIndex: serversIndex,
	})
	if err != nil {
		return nil, err
	}

	// Hold the lock until the new snapshot is in s.writing, so that removeIncomplete can't delete it.
	s.mu.Lock()
	fileSink, err := s.FileSnapshotStore.Create(version, index, term, servers, serversIndex, transport)
	if err == nil {
		s.writing[fileSink.ID()] = true
	}
	s.removeIncomplete() // even a failed Create can leave a directory behind
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}

	sink := snapshotSink{fileSink, s}
	if _, err := sink.Write(header); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// Open opens a snapshot for reading, after verifying that meta.json matches its header. The reader and the returned
// size exclude the header.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, file, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}

	header, err := snapshotHeader(*meta)
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	written := make([]byte, len(header))
	if _, err := io.ReadFull(file, written); err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	if !bytes.Equal(written, header) {
		err := fmt.Errorf("meta.json has %s, but the snapshot header has %s", header, written)
		return nil, nil, errors.Join(err, file.Close())
	}

	withoutHeader := *meta
	withoutHeader.Size -= int64(len(header))
	return &withoutHeader, file, nil
}

// check verifies all snapshots and returns the log index of the newest one, or 0 if there are none.
func (s *snapshotStore) check() (uint64, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, err
	}

	complete := 0
	for _, entry := range entries {
		if entry.IsDir() && !strings.HasSuffix(entry.Name(), incompleteSuffix) {
			complete++
		}
	}

	// List skips snapshots whose meta.json it can't read, so compare its result with the number of directories.
	readable, err := s.List()
	if err != nil {
		return 0, err
	}
	if len(readable) < min(complete, retainedSnapshots) {
		return 0, fmt.Errorf("unreadable meta.json in %s (%s)", s.dir, words.Count(complete, "snapshot"))
	}

	newest := uint64(0)
	for _, meta := range readable {
		if err := s.checkOne(meta.ID); err != nil {
			return 0, fmt.Errorf("%s: %w", filepath.Join(s.dir, meta.ID), err)
		}
		newest = max(newest, meta.Index)
	}
	return newest, nil
}

// checkOne reads a snapshot to the end, and verifies its header and size.
func (s *snapshotStore) checkOne(id string) error {
	meta, content, err := s.Open(id)
	if err != nil {
		return err
	}
	defer content.Close()

	n, err := io.Copy(io.Discard, content)
	if err != nil {
		return err
	}
	if n != meta.Size {
		return fmt.Errorf("size is %d bytes, but meta.json says %d", n, meta.Size)
	}
	return nil
}

// incompleteSuffix is appended to the name of a snapshot's directory until the snapshot is complete.
const incompleteSuffix = ".tmp"

// snapshotSink is a snapshot being written. When it's closed or canceled, it deletes any incomplete snapshots. Raft
// itself leaves their directories behind after a crash or on a full disk, where every retry would add another one.
type snapshotSink struct {
	raft.SnapshotSink
	store *snapshotStore
}

func (s snapshotSink) Close() error {
	defer s.end()
	return s.SnapshotSink.Close()
}

func (s snapshotSink) Cancel() error {
	defer s.end()
	return s.SnapshotSink.Cancel()
}

func (s snapshotSink) end() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	delete(s.store.writing, s.ID())
	s.store.removeIncomplete()
}

// removeIncomplete deletes the incomplete snapshots that aren't being written. The caller must hold s.mu.
//
// It ignores errors, because whatever is left gets another try with the next snapshot.
func (s *snapshotStore) removeIncomplete() {
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		id, incomplete := strings.CutSuffix(entry.Name(), incompleteSuffix)
		if incomplete && !s.writing[id] {
			_ = os.RemoveAll(filepath.Join(s.dir, entry.Name()))
		}
	}
}
