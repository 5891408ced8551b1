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

// snapshotStore is Raft's own snapshot store with protection for meta.json, which has no
// checksum: with a flipped bit there, the snapshot would have another position in the log,
// or Raft would skip it and take an older snapshot. So each snapshot file, whose checksum is in
// meta.json, begins with a copy of meta.json.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string

	mu      sync.Mutex
	writing map[string]bool // ids of snapshots that are being written
}

// snapshotHeader returns the copy of meta.json for the beginning of a snapshot file.
func snapshotHeader(meta raft.SnapshotMeta) ([]byte, error) {
	meta.ID, meta.Peers, meta.Size = "", nil, 0 // unknown at the beginning of the file
	return json.Marshal(meta)
}

func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, servers raft.Configuration, serversIndex uint64,
	transport raft.Transport) (raft.SnapshotSink, error) {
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

	s.mu.Lock()
	file, err := s.FileSnapshotStore.Create(version, index, term, servers, serversIndex, transport)
	if err == nil {
		s.writing[file.ID()] = true
	}

	s.removeIncomplete()
	s.mu.Unlock()

	if err != nil {
		return nil, err
	}

	sink := snapshotSink{file, s}
	if _, err := sink.Write(header); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// Open returns the state in a snapshot, if meta.json and the copy in the file agree.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, file, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}

	header, err := snapshotHeader(*meta)
	written := make([]byte, len(header))
	if err == nil {
		_, err = io.ReadFull(file, written)
	}
	if err == nil && !bytes.Equal(written, header) {
		err = fmt.Errorf("meta.json has %s, but the snapshot header has %s", header, written)
	}
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}

	state := *meta
	state.Size -= int64(len(header))
	return &state, file, nil
}

// check reads all snapshots and returns the index of the newest; 0: there is no snapshot.
func (s *snapshotStore) check() (uint64, error) {
	folders, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, err
	}

	complete := 0
	for _, f := range folders {
		if f.IsDir() && !strings.HasSuffix(f.Name(), incompleteSuffix) {
			complete++
		}
	}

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

func (s *snapshotStore) checkOne(id string) error {
	meta, state, err := s.Open(id)
	if err != nil {
		return err
	}
	defer state.Close()
	n, err := io.Copy(io.Discard, state)
	if err == nil && n != meta.Size {
		err = fmt.Errorf("size is %d bytes, but meta.json says %d", n, meta.Size)
	}
	return err
}

// incompleteSuffix ends the name of a snapshot's folder until the snapshot is complete.
const incompleteSuffix = ".tmp"

// snapshotSink is a snapshot that is being written. Raft itself leaves the folder of an incomplete
// snapshot after a crash and on a full disk, where each further attempt would leave another folder.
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

// removeIncomplete removes the folders of incomplete snapshots that nobody is writing. The caller holds mu.
func (s *snapshotStore) removeIncomplete() {
	folders, _ := os.ReadDir(s.dir) // after an error, the folders stay until the next snapshot
	for _, f := range folders {
		if id, incomplete := strings.CutSuffix(f.Name(), incompleteSuffix); incomplete && !s.writing[id] {
			_ = os.RemoveAll(filepath.Join(s.dir, f.Name()))
		}
	}
}
