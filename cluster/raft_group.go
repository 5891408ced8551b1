package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A Raft group is the set of servers that share one Raft log. A new cluster begins a group, and so does berthd recover,
// which continues with one server after the loss of a majority. The lost servers may come back with their old log. To
// prevent a split brain, certificates name the group, and each TLS handshake compares the groups.

// successor is a Raft group that has replaced the group of this server.
type successor struct {
	Group  model.RaftGroup `json:"group"`
	Reason string          `json:"reason,omitempty"` // why this server must never start again, and what to do; berth admin doctor shows it
}

// latestRaftGroup returns the group of a server. A recovery writes the next group into the snapshot with the recovered
// state, so that a crash leaves either the old group or the next group. Without a recovery, the group is in m (the file
// cluster.json).
func (m *JoinState) latestRaftGroup(recovered model.RaftGroup) model.RaftGroup {
	if recovered.ID != "" {
		return recovered
	}
	return m.RaftGroup
}

// openRaftGroup finds the Raft group of this server, and chooses a group for a new cluster.
func (c *Cluster) openRaftGroup() error {
	var recovered model.RaftGroup
	h, err := readRaftHistory(c.stores, func(snapshot io.Reader) (err error) {
		recovered, err = state.ReadRaftGroup(snapshot)
		return err
	}, func(*raft.Log) error { return nil })

	if err != nil {
		return err
	}

	c.savedServers = addressesOf(h.configuration, c.cfg.NodeID)
	return c.joinState.update(func(m *JoinState) {
		c.raftGroup = m.latestRaftGroup(recovered)
		if h.index == 0 && !m.Joined {
			c.raftGroup = model.RaftGroup{ID: rand.Text()}
			m.RaftGroup = c.raftGroup
		} else if !m.Successor.Group.HasReplaced(c.raftGroup) { // berthd recover on this server lifts the ban on starting
			m.Successor = successor{}
		}
	})
}

// contactServers connects to all other servers before Raft runs. If one of them belongs to a newer Raft group,
// checkRaftGroup ends this server: two servers with data from before a recovery could otherwise elect a leader.
// A server whose berthd doesn't run refuses the connection at once. For silent hosts, contactServers waits for five
// heartbeat timeouts.
func (c *Cluster) contactServers() error {
	ctx, cancel := context.WithTimeout(c.ctx, 5*c.cfg.Timers.Heartbeat)
	defer cancel()

	var contacts sync.WaitGroup
	for id := range c.savedServers {
		contacts.Go(func() { c.contactServer(ctx, id) })
	}

	contacts.Wait()
	if err := c.fatal.Get(); err != nil {
		return err
	}
	if next := c.joinState.get().Successor; next.Group.HasReplaced(c.raftGroup) {
		return errors.New(next.Reason)
	}
	return nil
}

// contactServer makes the TLS handshake with another server, in which both servers call checkRaftGroup.
func (c *Cluster) contactServer(ctx context.Context, id string) {
	if sim := c.cfg.simulated; sim != nil {
		sim.contact(ctx, c, id)
	} else if c.cfg.Listen != "" {
		_ = tryHandshake(ctx, c.savedServers[id], c.network.mesh.link) // a server that is off can't report a recovery
	}
}

// tryHandshake connects to Raft on another server, and closes the connection.
func tryHandshake(ctx context.Context, address string, config link.Config) error {
	conn, err := link.DialRaft(ctx, address, config)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// checkRaftGroup compares the Raft group of a node with the group of this server. Only nodes of the same group may
// connect. If a recovery has replaced the group of this server, the server stops for good.
func (c *Cluster) checkRaftGroup(peer trust.Peer, group model.RaftGroup) error {
	switch {
	case group.ID == c.raftGroup.ID:
		c.refusals.Delete(peer.Node)
		return nil
	case group.HasReplaced(c.raftGroup):
		return c.stopReplaced(peer, group)
	case peer.Role == trust.Worker:
		return nil // the worker's certificate predates a recovery or restore; its next one names this server's group
	case c.raftGroup.HasReplaced(group):
		return c.refusals.add(peer.Node, func() *model.Error {
			name := nameOf(c.View(), peer.Node)
			return model.Errorf(model.CodeDenied, "%s has stale data from before the cluster was recovered", name).
				Advise("On %s, run: `berthd rejoin %s`", name, cmp.Or(c.Address(), "SERVER"))
		})
	}

	return c.refusals.add(peer.Node, func() *model.Error {
		return model.Errorf(model.CodeConflict, "%s and %s have conflicting data because they were recovered or restored separately",
			nameOf(c.View(), peer.Node), nameOf(c.View(), c.cfg.NodeID)).
			Advise("Decide which data to keep, then run `berthd rejoin SERVER` on each server whose data you want to discard")
	})
}

// rebootTime is longer than a host needs for a reboot.
const rebootTime = 10 * time.Minute

// stopReplaced stops this server for good, because a node belongs to a newer Raft group. If the node was connected to this
// server a moment ago, the recovery was probably a mistake, or a test on a copy of a disk. Then this server only refuses
// the node, so that an operator has time to stop the recovered server.
func (c *Cluster) stopReplaced(peer trust.Peer, group model.RaftGroup) error {
	if c.network.mesh.wasConnected(peer.Node, rebootTime) {
		return c.refusals.add(peer.Node, func() *model.Error {
			return model.Errorf(model.CodeConflict,
				"%s belongs to a cluster created by running berthd recover while the original cluster was still healthy", nameOf(c.View(), peer.Node)).
				Advise("If the recovery was a mistake, stop the recovered server (or its clone) now, or the other servers will shut down within %s",
					words.Duration(rebootTime))
		})
	}

	next := successor{
		Group: group,
		Reason: fmt.Sprintf(
			"server disabled: its data is from before the cluster was recovered. On %s, run: berthd rejoin %s",
			cmp.Or(c.cfg.Name, "this node"), cmp.Or(c.addressOf(peer.Node), "SERVER")),
	}

	err := errors.New(next.Reason)
	c.stopForGood(err, func(m *JoinState) { m.Successor = next })
	return err
}

// addressOf returns the address of another server; empty: unknown.
func (c *Cluster) addressOf(node string) string {
	if n := c.View().Node(node); n != nil && n.Address != "" {
		return n.Address
	}
	return c.savedServers[node]
}

// RefusedServers returns why members of the cluster were refused because of their Raft group, and what to do.
func (c *Cluster) RefusedServers() (reasons []string) {
	for n := range c.View().Nodes() {
		if reason := c.refusals.get(n.ID); reason != "" {
			reasons = append(reasons, reason)
		}
	}
	return reasons
}

// refusals has the reasons why servers were refused because of their Raft group, by node id. A reason is a function,
// because a server that has just started can refuse a node before the server has read the node's name from its log.
type refusals struct{ sync.Map }

func (r *refusals) add(node string, reason func() *model.Error) error {
	r.Store(node, reason)
	return reason()
}

// get returns why a server was refused; empty: it wasn't.
func (r *refusals) get(node string) string {
	if reason, refused := r.Load(node); refused {
		return reason.(func() *model.Error)().Message
	}
	return ""
}
