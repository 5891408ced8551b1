package cluster

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Status is a snapshot of one server's Raft status.
type Status struct {
	Role              string // "leader", "follower", "candidate" or "shutdown"
	Leader            string // the leader's node ID, or empty if no leader is known
	Term              uint64
	TermsLed          uint64 // how many terms this server has led since Open
	CommitIndex       uint64
	AppliedIndex      uint64 // the log index of the last command applied to the state
	LastSnapshotIndex uint64

	// SinceLeader is the time since this server last heard from a leader. It's zero on a leader with a working disk.
	SinceLeader time.Duration
}

// Status returns this server's current status, without asking any other server.
func (c *Cluster) Status() Status {
	_, leader := c.raft.LeaderWithID()
	s := Status{
		Role:         strings.ToLower(c.raft.State().String()),
		Leader:       NodeOf(leader),
		Term:         c.raft.CurrentTerm(),
		TermsLed:     c.termsLed.Load(),
		CommitIndex:  c.raft.CommitIndex(),
		AppliedIndex: c.View().LogIndex(),
	}

	s.LastSnapshotIndex, _ = strconv.ParseUint(c.raft.Stats()["last_snapshot_index"], 10, 64) // always a number

	if s.Role != "leader" {
		lastContact := cmp.Or(c.raft.LastContact(), c.openedAt)
		s.SinceLeader = c.cfg.Now().Sub(lastContact)
	} else if c.checkDisk() != nil {
		// Raft still calls this server the leader, but with a hung disk it sends no heartbeats. By now the cluster has
		// another leader or none, so count the time since the disk hung.
		s.SinceLeader = c.stores.Hanging()
	}
	return s
}

// Ready returns a channel that's closed once the state includes everything committed before this server started.
func (c *Cluster) Ready() <-chan struct{} { return c.ready }
