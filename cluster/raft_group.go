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

// A Raft group is the set of servers that share one Raft log. A new cluster starts a group. So does berthd recover,
// which rebuilds the cluster from a single server after a majority is lost; its group replaces the old one.
//
// The lost servers may come back with their old log. To prevent a split brain, every certificate names a group, and
// every TLS handshake compares the two sides' groups.

// successor is a Raft group that has replaced this server's group.
type successor struct {
	Group model.RaftGroup `json:"group"`

	// Reason says why this server must never start again, and what to do instead. berth admin doctor shows it.
	Reason string `json:"reason,omitempty"`
}

// latestRaftGroup returns a server's current group. recovered is the group in the server's snapshot, which is only set
// after a recovery, and takes precedence over the one in cluster.json.
//
// A recovery stores the new group in the same snapshot as the recovered state, so that a crash can't separate the two.
func (js *JoinState) latestRaftGroup(recovered model.RaftGroup) model.RaftGroup {
	if recovered.ID != "" {
		return recovered
	}
	return js.RaftGroup
}

// openRaftGroup loads this server's Raft group, or starts one if this is a new cluster. It also sets c.savedServers.
func (c *Cluster) openRaftGroup() error {
	var recovered model.RaftGroup
	readGroup := func(snapshot io.Reader) (err error) {
		recovered, err = state.ReadRaftGroup(snapshot)
		return err
	}
	skipCommand := func(*raft.Log) error { return nil }
	history, err := readRaftHistory(c.stores, readGroup, skipCommand)
	if err != nil {
		return err
	}
	c.savedServers = addressesOf(history.configuration, c.cfg.NodeID)

	return c.joinState.update(func(js *JoinState) {
		newCluster := history.index == 0 && !js.Joined
		if newCluster {
			c.raftGroup = model.RaftGroup{ID: rand.Text()}
			js.RaftGroup = c.raftGroup
			return
		}

		c.raftGroup = js.latestRaftGroup(recovered)

		// Lift the ban on starting if it no longer applies. That happens when an operator runs berthd recover on a
		// replaced server, which gives that server a new group.
		if !js.Successor.Group.HasReplaced(c.raftGroup) {
			js.Successor = successor{}
		}
	})
}

// contactServers connects to all other servers before Raft starts, and returns an error if a newer Raft group has
// replaced this server's. Otherwise two servers with data from before a recovery could elect a leader.
//
// A machine without a running berthd refuses the connection right away. An unresponsive one delays startup by five
// heartbeat timeouts.
func (c *Cluster) contactServers() error {
	ctx, cancel := context.WithTimeout(c.ctx, 5*c.cfg.Timers.Heartbeat)
	defer cancel()

	var contacts sync.WaitGroup
	for id := range c.savedServers {
		contacts.Go(func() { c.contactServer(ctx, id) })
	}
	contacts.Wait()

	// A handshake that revealed a newer group has set a fatal error. An earlier run may have recorded one, too.
	if err := c.fatal.Get(); err != nil {
		return err
	}
	if next := c.joinState.get().Successor; next.Group.HasReplaced(c.raftGroup) {
		return errors.New(next.Reason)
	}
	return nil
}

// contactServer performs a TLS handshake with another server, during which both sides call checkRaftGroup.
func (c *Cluster) contactServer(ctx context.Context, id string) {
	if sim := c.cfg.simulated; sim != nil {
		sim.contact(ctx, c, id)
		return
	}
	if c.cfg.Listen != "" {
		// A failure is fine, because a server that's down has no recovery to report.
		_ = tryHandshake(ctx, c.savedServers[id], c.network.mesh.link)
	}
}

// tryHandshake opens a Raft connection to another server and closes it again.
func tryHandshake(ctx context.Context, address string, config link.Config) error {
	conn, err := link.DialRaft(ctx, address, config)
	if err != nil {
		return err
	}
	_ = conn.Close() // only the handshake matters
	return nil
}

// checkRaftGroup compares a peer's Raft group with this server's, and rejects servers from other groups. If a recovery
// has replaced this server's group, this server stops permanently.
func (c *Cluster) checkRaftGroup(peer trust.Peer, group model.RaftGroup) error {
	switch {
	case group.ID == c.raftGroup.ID:
		c.refusals.Delete(peer.Node)
		return nil
	case group.HasReplaced(c.raftGroup):
		return c.stopReplaced(peer, group)
	case peer.Role == trust.Worker:
		// The worker's certificate predates a recovery or restore. Its next one will name this server's group.
		return nil
	case c.raftGroup.HasReplaced(group):
		return c.refusals.add(peer.Node, func() *model.Error {
			name := nameOf(c.View(), peer.Node)
			return model.Errorf(model.CodeDenied, "%s has stale data from before the cluster was recovered", name).
				Advise("On %s, run: `berthd rejoin %s`", name, cmp.Or(c.Address(), "SERVER"))
		})
	}

	// The groups differ, and neither has replaced the other.
	return c.refusals.add(peer.Node, func() *model.Error {
		return model.Errorf(model.CodeConflict,
			"%s and %s have conflicting data because they were recovered or restored separately",
			nameOf(c.View(), peer.Node), nameOf(c.View(), c.cfg.NodeID)).
			Advise("Decide which data to keep, then run `berthd rejoin SERVER` on each server whose data you want to discard")
	})
}

// rebootTime is a generous upper bound for how long a machine takes to reboot.
const rebootTime = 10 * time.Minute

// stopReplaced stops this server permanently, because peer belongs to a newer Raft group.
//
// There's one exception. If the peer was connected within the last rebootTime, the recovery was probably a mistake or
// a test on a cloned disk. This server then only rejects the peer, to give an operator time to stop it.
func (c *Cluster) stopReplaced(peer trust.Peer, group model.RaftGroup) error {
	if c.network.mesh.wasConnected(peer.Node, rebootTime) {
		return c.refusals.add(peer.Node, func() *model.Error {
			return model.Errorf(model.CodeConflict,
				"%s belongs to a cluster created by running berthd recover while the original cluster was still healthy",
				nameOf(c.View(), peer.Node)).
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
	c.stopPermanently(err, func(js *JoinState) { js.Successor = next })
	return err
}

// addressOf returns another server's address, or "" if it's unknown.
func (c *Cluster) addressOf(node string) string {
	if n := c.View().Node(node); n != nil && n.Address != "" {
		return n.Address
	}
	return c.savedServers[node]
}

// RefusedServers returns a message for each cluster member that was rejected because of its Raft group. Each message
// gives the reason and says what to do.
func (c *Cluster) RefusedServers() (reasons []string) {
	for n := range c.View().Nodes() {
		if reason := c.refusals.get(n.ID); reason != "" {
			reasons = append(reasons, reason)
		}
	}
	return reasons
}

// refusals records why servers were rejected because of their Raft group, keyed by node ID. Each reason is stored as a
// function that builds the message on demand, because a server that has just started may reject a node before it has
// read that node's name from the log.
type refusals struct{ sync.Map }

// add records why node was rejected, and returns the reason as an error.
func (r *refusals) add(node string, reason func() *model.Error) error {
	r.Store(node, reason)
	return reason()
}

// get returns why a server was rejected, or "" if it wasn't.
func (r *refusals) get(node string) string {
	value, ok := r.Load(node)
	if !ok {
		return ""
	}
	reason := value.(func() *model.Error)
	return reason().Message
}
