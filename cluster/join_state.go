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

// JoinState is the contents of cluster.json: what a node knows about its cluster before it connects. On a standalone
// node, the file is either missing or doesn't have Joined set.
type JoinState struct {
	Role string `json:"role"`

	// Joined is set once the node has joined a cluster. It then never creates one of its own.
	Joined bool `json:"joined,omitempty"`

	// Address is the address at which other nodes reach this one, or empty if its cluster port is closed.
	Address string `json:"address,omitempty"`

	// Servers lists the cluster's servers. A worker dials these, while a server dials the ones in its Raft log.
	Servers []nodeapi.ServerAddress `json:"servers,omitempty"`

	// ServerAddresses is a copy of model.Cluster.ServerAddresses, and may include DNS names. The node tries these
	// addresses to find servers that have moved.
	ServerAddresses []string `json:"server_addresses,omitempty"`

	// JoinAddress is the server address that was passed to berthd join. It's tried along with ServerAddresses.
	JoinAddress string `json:"joined_at,omitempty"`

	// RaftID is the new Raft ID that this server got after losing its log. If it's empty, the node ID is used.
	RaftID raft.ServerID `json:"raft_id,omitempty"`

	// InQuorum is set if the cluster may have counted this server's log toward committing an entry. If such a server
	// loses its log, or starts from an old copy, it must never vote under the same Raft ID again: its vote could
	// elect a leader that's missing a committed entry.
	InQuorum bool `json:"counted,omitempty"`

	// Diverged, if set, is the reason why this server must never start from its log again: its state came to differ
	// from the majority's, or berthd rejoin was interrupted.
	Diverged string `json:"sealed,omitempty"`

	// RaftGroup identifies the Raft log that the cluster's servers share. It's set when the node creates or joins a
	// cluster.
	//
	// berthd recover, which rebuilds a cluster from one server, starts a new group. Workers then update this field. The
	// recovered server doesn't, because its new group is stored in the replicated state.
	RaftGroup model.RaftGroup `json:"raft_group,omitzero"`

	// Successor is the Raft group that replaced this server's, if the cluster was recovered without this server. The
	// server must then never start again.
	Successor successor `json:"successor,omitzero"`
}

// IsAlone reports whether the node has neither joined a cluster nor shared its log with other servers.
func (js JoinState) IsAlone() bool { return !js.Joined && !js.InQuorum }

// LoadJoinState reads cluster.json from the data directory dir. If there's no such file, it returns the join state of
// a standalone server.
func LoadJoinState(dir string) (JoinState, error) {
	js := JoinState{Role: trust.Server}
	path := filepath.Join(dir, joinStateFile)
	data, err := os.ReadFile(path) // #nosec G304 -- below the data directory
	if errors.Is(err, fs.ErrNotExist) {
		return js, nil
	}
	if err != nil {
		return js, fmt.Errorf("read cluster membership: %w", err)
	}

	err = json.Unmarshal(data, &js)
	validRole := js.Role == trust.Server || js.Role == trust.Worker
	if err != nil || !validRole {
		return js, message.Errorf("invalid cluster membership file %s (%v)", path, err).
			Advise("To rejoin through another server: `berthd rejoin ADDRESS`")
	}
	return js, nil
}

// CheckJoinStateKept returns an error if this node is a worker that has lost its cluster.json. Without this check, it
// would create a cluster of its own.
func CheckJoinStateKept(dir string) error {
	path := filepath.Join(dir, joinStateFile)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	identity, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil || identity.Peer().Role != trust.Worker {
		return nil //nolint:nilerr // without a certificate, this node has no cluster
	}
	return message.Errorf("can't find this worker's cluster: %s is missing", path).
		Advise("To rejoin through a server: `berthd rejoin ADDRESS`")
}

func (js *JoinState) save(dir string) error {
	data, err := json.MarshalIndent(js, "", "  ")
	if err != nil {
		return fmt.Errorf("write cluster membership: %w", err)
	}
	return durablefile.Write(filepath.Join(dir, joinStateFile), append(data, '\n'))
}

// savedJoinState keeps a JoinState in sync with its file. It's safe for concurrent use.
type savedJoinState struct {
	dir string

	mu      sync.Mutex
	value   JoinState
	unsaved bool // whether the last write failed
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

// update applies change and writes the file if anything changed. change must not modify slice elements in place. If
// the write fails, the change stays in memory and the next update tries again.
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

// restoreAdvice tells the operator what to do when the files of the only server are corrupt.
const restoreAdvice = "If this is the only server, restore the raft directory in the data directory from a backup. " +
	"Or move it aside, start an empty cluster, and restore a snapshot: `berth admin cluster snapshot restore FILE`"

// withAdvice adds advice for the operator to an error about corrupt or lost files. It returns other errors unchanged.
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

// checkUsable returns an error if this server must not start: its state has diverged, or it has lost a log that the
// cluster may have relied on.
func (s *savedJoinState) checkUsable() error {
	js := s.get()
	if err := js.CheckUpgrade(); err != nil {
		return err
	}
	if js.Diverged != "" {
		return raftstore.Untrusted(fmt.Errorf("this server's Raft log is no longer usable: %s", js.Diverged))
	}

	// The Raft directory is marked with its owner when the server creates or joins a cluster, so a missing mark means
	// that the log is gone.
	raftDir := filepath.Join(s.dir, raftSubdir)
	hasOwner, err := raftstore.HasOwner(raftDir)
	if err != nil {
		return err
	}
	if js.InQuorum && !hasOwner {
		return raftstore.Untrusted(fmt.Errorf("the Raft log is missing from %s", raftDir))
	}
	return nil
}

// stopIfJoinStateLost shuts this server down with a fatal error if it has lost cluster.json. Without the file the
// server wouldn't open its port, so no leader could reach it.
//
// The loss shows as a contradiction: the join state says that the server is alone, which is the default when there's no
// file, but the Raft log lists other servers.
func (c *Cluster) stopIfJoinStateLost() {
	if c.cfg.Listen == "" || !c.joinState.get().IsAlone() {
		return
	}

	path := filepath.Join(c.cfg.Dir, joinStateFile)
	for node, address := range c.configuredServers() {
		if node != c.cfg.NodeID {
			c.fatal.Set(message.Errorf("%s is missing, but the Raft log lists other servers", path).
				Advise("To rejoin the cluster: `berthd rejoin %s`", address))
		}
	}
}

// markInQuorum saves JoinState.InQuorum and turns on state digests. It must be called before this server's log can
// count toward committing an entry in a cluster with other servers.
func (c *Cluster) markInQuorum() error {
	c.fsm.digests.Enable()
	return c.joinState.update(func(js *JoinState) { js.InQuorum = true })
}

// stopPermanently stops this server with a fatal error and keeps it from restarting. forbidStart must set the field of
// the join state that blocks startup, either Diverged or Successor.
func (c *Cluster) stopPermanently(reason error, forbidStart func(*JoinState)) {
	if err := c.joinState.update(forbidStart); err != nil {
		c.log.Error("failed to mark this server as unsafe to restart", "error", err)
	}
	c.fatal.Set(reason)
}
