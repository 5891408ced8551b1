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

	configuration raft.Configuration
}

// readRaftHistory passes the latest snapshot to restore, and then each later command in the log to apply.
func readRaftHistory(stores *raftstore.Store, restore func(io.Reader) error, apply func(*raft.Log) error) (h raftHistory, err error) {
	snapshots, err := stores.Snapshots().List()
	if err != nil {
		return h, err
	}

	if len(snapshots) > 0 {
		meta, file, err := stores.Snapshots().Open(snapshots[0].ID)
		if err != nil {
			return h, fmt.Errorf("read latest snapshot: %w", err)
		}
		defer file.Close()

		if err := restore(file); err != nil {
			return h, raftstore.Untrusted(err)
		}
		h = raftHistory{meta.Index, meta.Term, meta.Configuration}
	}

	last, err := stores.LastIndex()
	for err == nil && h.index < last {
		var entry raft.Log
		if err := stores.GetLog(h.index+1, &entry); err != nil {
			return h, fmt.Errorf("entry %d: %w", h.index+1, err)
		}

		switch entry.Type {
		case raft.LogCommand:
			err = apply(&entry)
		case raft.LogConfiguration:
			h.configuration = raft.DecodeConfiguration(entry.Data)
		}

		h.index = entry.Index
		h.term = entry.Term
	}
	return h, err
}
