package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/internal/durablefile"
	"berth/internal/message"
)

// LoadNodeID returns this node's ID from the node-id file in the data directory dir. It creates the file if there is
// none.
func LoadNodeID(dir string) (string, error) {
	path := filepath.Join(dir, nodeIDFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		id := uuid.Must(uuid.NewV7()).String() // crypto/rand never fails
		return id, saveNodeID(dir, id)
	}
	if err != nil {
		return "", fmt.Errorf("read node ID: %w", err)
	}

	id, err := uuid.Parse(strings.TrimSpace(string(text)))
	if err != nil {
		return "", message.Errorf("invalid node ID in %s: %w", path, err).
			Advise("Restore the file from a backup, or run `berthd rejoin` if the cluster has other servers")
	}
	return id.String(), nil
}

func saveNodeID(dir, id string) error {
	return durablefile.Write(filepath.Join(dir, nodeIDFile), []byte(id+"\n"))
}

// newRaftID returns a new Raft ID for a server that has lost its log. Normally a server's Raft ID is its node ID.
//
// Such a server must not vote under its old ID: the lost log may have been part of the majority for a committed entry,
// and the server may already have voted in the current term. The new ID is the node ID plus a random suffix. A counter
// wouldn't do, because it would repeat an old value if the data directory were restored from a copy.
func newRaftID(node string) raft.ServerID {
	suffix := strings.ToLower(rand.Text()[:10])
	return raft.ServerID(node + "." + suffix)
}

// NodeOf returns the node ID for a server's Raft ID.
func NodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), ".")
	return node
}

// raftID returns the Raft ID of the server with the given data directory and node ID.
func (js *JoinState) raftID(dir, node string) raft.ServerID {
	if js.RaftID != "" {
		return js.RaftID
	}

	// If cluster.json was lost, the Raft directory still records the ID.
	owner := raftstore.Owner(filepath.Join(dir, raftSubdir))
	if NodeOf(owner) == node {
		return owner
	}
	return raft.ServerID(node)
}
