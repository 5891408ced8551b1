package cluster

import (
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
)

// raftHistory describes where a server's stored log ends, as read before Raft starts.
type raftHistory struct {
	// index and term identify the last entry. They're zero if there's neither a snapshot nor a log.
	index, term uint64

	configuration      raft.Configuration // the latest list of servers
	configurationIndex uint64             // the entry that set configuration
}

// readRaftHistory reads a server's stored history without starting Raft. It passes the latest snapshot to restore, and
// then each later command in the log to apply.
func readRaftHistory(
	stores *raftstore.Store, restore func(io.Reader) error, apply func(*raft.Log) error,
) (raftHistory, error) {
	last, err := stores.LastIndex()
	if err != nil {
		return raftHistory{}, err
	}
	return readRaftHistoryUntil(stores, last, restore, apply)
}

// readRaftHistoryUntil is like readRaftHistory, but reads no log entries after the one at index last.
func readRaftHistoryUntil(
	stores *raftstore.Store, last uint64, restore func(io.Reader) error, apply func(*raft.Log) error,
) (raftHistory, error) {
	var history raftHistory
	snapshots, err := stores.Snapshots().List()
	if err != nil {
		return history, err
	}

	if len(snapshots) > 0 {
		meta, file, err := stores.Snapshots().Open(snapshots[0].ID)
		if err != nil {
			return history, fmt.Errorf("read latest snapshot: %w", err)
		}
		defer file.Close()

		if err := restore(file); err != nil {
			return history, raftstore.Untrusted(err)
		}
		history = raftHistory{
			index:              meta.Index,
			term:               meta.Term,
			configuration:      meta.Configuration,
			configurationIndex: meta.ConfigurationIndex,
		}
	}

	for history.index < last {
		var entry raft.Log
		if err := stores.GetLog(history.index+1, &entry); err != nil {
			return history, fmt.Errorf("entry %d: %w", history.index+1, err)
		}
		history.index = entry.Index
		history.term = entry.Term

		switch entry.Type {
		case raft.LogCommand:
			if err := apply(&entry); err != nil {
				return history, err
			}
		case raft.LogConfiguration:
			history.configuration = raft.DecodeConfiguration(entry.Data)
			history.configurationIndex = entry.Index
		}
	}
	return history, nil
}
