package cluster

import (
	"cmp"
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

// LoadNodeID returns the id of this host from the file node-id in the data directory. The
// first call creates the file.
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

// A server without its log must not vote under its old id in Raft: a committed entry may have had its majority only
// together with the lost log, and the server may have voted in the present term. So a server that lost its log gets a
// new id in Raft, the id of its node with a random suffix. For all other servers, the id in Raft is the node id.

// newRaftID returns a new id in Raft for a node. The suffix is random and not a number, because a counter would repeat an
// old value if the data directory were restored from a copy.
func newRaftID(node string) raft.ServerID {
	return raft.ServerID(node + "." + strings.ToLower(rand.Text()[:10]))
}

// NodeOf converts a server's id in Raft to its node id.
func NodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), ".")
	return node
}

// raftID returns the id of this server in Raft. If cluster.json was lost, the folder of the log still has the id.
func (m *JoinState) raftID(dir, node string) raft.ServerID {
	if owner := raftstore.Owner(filepath.Join(dir, raftFolder)); m.RaftID == "" && NodeOf(owner) == node {
		return owner
	}
	return cmp.Or(m.RaftID, raft.ServerID(node))
}
