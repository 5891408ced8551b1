package raftstore

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	berrors "go.etcd.io/bbolt/errors"
)

// Unlike Open, the functions in this file never write to the store. They skip whatever they can't read, such as a
// corrupt file, and leave it to Open to report the problem.

// AnySnapshot reports whether match returns true for the state in one of the snapshots in dir.
func AnySnapshot(dir string, match func(state io.Reader) bool) bool {
	files := os.DirFS(dir)
	names, _ := fs.Glob(files, "snapshots/*/state.bin") // the pattern is valid
	for _, name := range names {
		file, err := files.Open(name)
		if err != nil {
			continue
		}

		// The state follows a copy of meta.json (see snapshotHeader).
		header := json.NewDecoder(file)
		err = header.Decode(new(raft.SnapshotMeta))
		found := err == nil && match(io.MultiReader(header.Buffered(), file))
		_ = file.Close() // nothing was written
		if found {
			return true
		}
	}
	return false
}

// AnyCommand reports whether match returns true for one of the commands in the log in dir.
func AnyCommand(dir string, match func(command []byte) bool) (found bool) {
	path := filepath.Join(dir, logFile)
	if isMissingOrEmpty(path) {
		return false
	}

	_ = recoverFault(func() (err error) {
		found, err = searchLog(path, match)
		if errors.Is(err, berrors.ErrTimeout) {
			found, err = searchCopy(path, match)
		}
		return err
	})
	return found
}

// searchCopy searches a log that a running berthd has locked. A write during the copy can make the copy corrupt, and
// then it has no match.
func searchCopy(path string, match func(command []byte) bool) (bool, error) {
	log, err := os.Open(path) // #nosec G304 -- below the data directory
	if err != nil {
		return false, err
	}
	defer log.Close()

	copied, err := os.CreateTemp("", "berth-raft-")
	if err != nil {
		return false, err
	}
	defer os.Remove(copied.Name()) //nolint:errcheck // only its owner can read a leftover

	_, err = io.Copy(copied, log)
	if err := errors.Join(err, copied.Close()); err != nil {
		return false, err
	}
	return searchLog(copied.Name(), match)
}

func searchLog(path string, match func(command []byte) bool) (bool, error) {
	options := boltOptions()
	options.ReadOnly = true
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
		return false, err
	}
	defer store.Close() //nolint:errcheck // nothing was written

	// bbolt could loop forever in a corrupt file.
	if err := checkPages(path); err != nil {
		return false, err
	}

	log := &boltLog{BoltStore: store}
	first, err := log.FirstIndex()
	if err != nil {
		return false, err
	}

	// The loop ends at the first missing entry.
	for index := first; ; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return false, err
		}
		if entry.Type == raft.LogCommand && match(entry.Data) {
			return true, nil
		}
	}
}
