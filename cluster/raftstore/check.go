package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"berth/internal/durablefile"
	"berth/internal/message"
)

// Names of the files in a store's directory.
const (
	logFile   = "raft.db"
	ownerFile = "owner" // holds the ID of the server that the log belongs to
)

// Exists reports whether dir contains a Raft log.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, logFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// checkHistory verifies that there's no gap between the newest snapshot and the log. Raft itself falls back to an older
// snapshot if it can't read the newest one, and would notice the missing entries too late.
func (s *Store) checkHistory() error {
	snapshotIndex, err := s.snapshots.check()
	if err != nil {
		return Untrusted(fmt.Errorf("snapshot is corrupt (left untouched): %w", err))
	}

	firstIndex, err := s.FirstIndex()
	if err != nil {
		return err
	}
	if firstIndex > snapshotIndex+1 {
		const format = "gap in Raft history: log starts at entry %d, but the latest snapshot in %s ends at %d"
		return Untrusted(fmt.Errorf(format, firstIndex, s.snapshots.dir, snapshotIndex))
	}
	return nil
}

// checkOwner verifies that the owner file in dir, if there is one, names the given server. That catches another
// server's log, or one from before `berthd rejoin`. If the owner file exists, the log must exist too. That catches a
// lost log, which would otherwise look like a first start.
func checkOwner(dir, id string) error {
	text, err := os.ReadFile(filepath.Join(dir, ownerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read Raft log owner: %w", err)
	}

	owner := strings.TrimSpace(string(text))
	if owner != id {
		return message.Errorf("Raft log in %s belongs to node %s, but this is node %s", dir, owner, id).
			Advise("Restore the node-id file. If the log predates a rejoin, run `berthd rejoin` again")
	}

	path := filepath.Join(dir, logFile)
	if isMissingOrEmpty(path) {
		return Untrusted(fmt.Errorf("the Raft log %s existed before but is now missing or empty", path))
	}
	return nil
}

func isMissingOrEmpty(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return info.Size() == 0
}

// Owner returns the Raft ID of the server whose log is in dir, or "" if it's unknown.
func Owner(dir string) raft.ServerID {
	text, _ := os.ReadFile(filepath.Join(dir, ownerFile)) // Open reports errors
	return raft.ServerID(strings.TrimSpace(string(text)))
}

// HasOwner reports whether MarkOwner has been called for dir, which means that the server has bootstrapped or joined a
// cluster.
func HasOwner(dir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, ownerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// MarkOwner records which node the directory belongs to, unless that's already recorded. Call it only after the server
// has bootstrapped or joined a cluster.
func (s *Store) MarkOwner(nodeID string) error {
	path := filepath.Join(s.dir, ownerFile)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return durablefile.Write(path, []byte(nodeID+"\n"))
}
