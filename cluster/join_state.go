package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"

	"berth/cluster/nodeapi"
	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/model"
)

// JoinState is the content of cluster.json: what a host knows of its cluster before it has a connection. A host
// without other hosts has no file, or a file without Joined.
type JoinState struct {
	Role    string                  `json:"role"`
	Joined  bool                    `json:"joined,omitempty"`  // the host has joined a cluster, so it never creates a cluster
	Address string                  `json:"address,omitempty"` // of this host's port; empty: the port is closed
	Servers []nodeapi.ServerAddress `json:"servers,omitempty"` // of the cluster; a server dials those of its Raft log
	// ServerAddresses is a copy of model.Cluster.ServerAddresses, and JoinedAt the address that berthd join was given. Both
	// may have DNS names. The host searches there for servers whose addresses have changed.
	ServerAddresses []string `json:"server_addresses,omitempty"`
	JoinedAt        string   `json:"joined_at,omitempty"`
	// RaftID is the id of this server in Raft after the loss of an earlier log, see newRaftID; empty: the node id.
	RaftID raft.ServerID `json:"raft_id,omitempty"`
	// InQuorum says that the cluster may have counted this server's log when it committed an entry. If such a server
	// loses its log, or starts with an old copy of the log, the server must never vote under its id in Raft again: the
	// vote could elect a leader that lacks a committed entry.
	InQuorum bool   `json:"counted,omitempty"`
	Diverged string `json:"sealed,omitempty"` // why this server must never start again; empty: no reason
	// RaftGroup identifies the servers that share one Raft log, at the time when this host created or joined the
	// cluster. berthd recover begins a new group: a worker saves the new group here, and the recovered server has the
	// new group in its state.
	RaftGroup model.RaftGroup `json:"raft_group,omitzero"`
	// Successor is set if a recovery has replaced this server's Raft group. Then this server must never start again.
	Successor successor `json:"successor,omitzero"`
}

// IsAlone reports whether the host has neither joined a cluster nor shared its log with other servers.
func (m JoinState) IsAlone() bool { return !m.Joined && !m.InQuorum }

// LoadJoinState reads the join state of the host with a data directory.
func LoadJoinState(dir string) (JoinState, error) {
	m := JoinState{Role: trust.Server}
	path := filepath.Join(dir, joinStateFile)
	text, err := os.ReadFile(path) // #nosec G304 -- below the data directory
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, fmt.Errorf("read cluster membership: %w", err)
	}
	if err := json.Unmarshal(text, &m); err != nil || m.Role != trust.Server && m.Role != trust.Worker {
		return m, message.Errorf("invalid cluster membership file %s (%v)", path, err).
			Advise("To rejoin through another server: `berthd rejoin ADDRESS`")
	}
	return m, nil
}

// CheckJoinStateKept returns an error if this host is a worker that has lost its join state. Otherwise the host would
// create a cluster of its own.
func CheckJoinStateKept(dir string) error {
	_, missing := os.Stat(filepath.Join(dir, joinStateFile))
	identity, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if !errors.Is(missing, fs.ErrNotExist) || err != nil || identity.Peer().Role != trust.Worker {
		return nil //nolint:nilerr // without a certificate, this host has no cluster
	}
	return message.Errorf("can't find this worker's cluster: %s is missing", filepath.Join(dir, joinStateFile)).
		Advise("To rejoin through a server: `berthd rejoin ADDRESS`")
}

func (m *JoinState) save(dir string) error {
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("write cluster membership: %w", err)
	}
	return durablefile.Write(filepath.Join(dir, joinStateFile), append(text, '\n'))
}

// savedJoinState is a JoinState and its file. The methods may be called by any goroutine.
type savedJoinState struct {
	dir string

	mu      sync.Mutex
	value   JoinState
	unsaved bool // the last change isn't in the file
}

func openJoinState(dir string) (*savedJoinState, error) {
	value, err := LoadJoinState(dir)
	return &savedJoinState{dir: dir, value: value}, err
}

func (s *savedJoinState) get() JoinState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value
}

// update changes the join state, and writes the file if the join state differs afterwards. change must not modify the
// elements of slices. After an error the change stays in memory, and the next update writes the file.
func (s *savedJoinState) update(change func(*JoinState)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.value
	change(&s.value)
	if reflect.DeepEqual(s.value, before) && !s.unsaved {
		return nil
	}
	err := s.value.save(s.dir)
	s.unsaved = err != nil
	return err
}

// restoreAdvice is the advice after damage on a server without other servers.
const restoreAdvice = "If this is the only server, restore the raft directory in the data directory from a backup. " +
	"Or move it aside, start an empty cluster, and restore a snapshot: `berth admin cluster snapshot restore FILE`"

// withAdvice adds advice for the operator to an error about damaged or lost files.
func (s *savedJoinState) withAdvice(err error) error {
	if !errors.Is(err, raftstore.ErrUntrusted) || isNewerData(err) {
		return err
	}
	if s.get().IsAlone() {
		return message.Errorf("%w", err).Advise(restoreAdvice)
	}
	return message.Errorf("%w", err).
		Advise("Run `berthd rejoin` on this node to resync from the other servers (volumes and running containers aren't affected)").
		Advise("If no other server is left, move the raft directory and %s out of %s, start an empty cluster, "+
			"and restore a snapshot: `berth admin cluster snapshot restore FILE`", joinStateFile, s.dir)
}

// checkUsable returns an error for a server with a diverged state, and for a server that has JoinState.InQuorum set
// and has lost its log.
func (s *savedJoinState) checkUsable() error {
	m := s.get()
	raftDir := filepath.Join(s.dir, raftFolder)
	if m.Diverged != "" {
		return raftstore.Untrusted(fmt.Errorf("this server's Raft log is no longer usable: %s", m.Diverged))
	}
	// The Raft folder gets an owner mark when the server creates or joins a cluster. Without the mark, the log is gone.
	hasOwner, err := raftstore.HasOwner(raftDir)
	if err != nil || hasOwner || !m.InQuorum {
		return err
	}
	return raftstore.Untrusted(fmt.Errorf("the Raft log is missing from %s", raftDir))
}

// stopWithoutJoinState stops a server that has lost cluster.json while its Raft log still names other servers. Without
// the file, the server wouldn't open its port, and no leader could reach this server.
func (c *Cluster) stopWithoutJoinState() {
	if c.cfg.Listen == "" || !c.joinState.get().IsAlone() {
		return
	}
	for node, address := range c.configuredServers() {
		if node != c.cfg.NodeID {
			c.fatal.Set(message.Errorf("%s is missing, but the Raft log lists other servers", filepath.Join(c.cfg.Dir, joinStateFile)).
				Advise("To rejoin the cluster: `berthd rejoin %s`", address))
		}
	}
}

// markInQuorum saves InQuorum before the cluster can commit an entry because of this server's
// log.
func (c *Cluster) markInQuorum() error {
	c.fsm.digests.Enable()
	return c.joinState.update(func(m *JoinState) { m.InQuorum = true })
}

// stopForGood stops this server with an error. forbidStart changes the join state so that the server can't start again.
func (c *Cluster) stopForGood(reason error, forbidStart func(*JoinState)) {
	if err := c.joinState.update(forbidStart); err != nil {
		c.log.Error("failed to mark this server as unsafe to restart", "error", err)
	}
	c.fatal.Set(reason)
}
