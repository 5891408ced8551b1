package cluster

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Status is the Raft status of one server at one moment. No other server is asked.
type Status struct {
	Role              string // "leader", "follower", "candidate" or "shutdown"
	Leader            string // node id; empty: no leader is known
	Term              uint64
	TermsLed          uint64 // terms in which this server has led since Open
	CommitIndex       uint64
	AppliedIndex      uint64 // of the last command in the state
	LastSnapshotIndex uint64
	SinceLeader       time.Duration // since the last contact to a leader; 0 on a leader with a working disk
}

// Status returns the present status of this server.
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
		s.SinceLeader = c.cfg.Now().Sub(cmp.Or(c.raft.LastContact(), c.openedAt))
	} else if c.checkDisk() != nil { // the disk hangs, so the role is outdated: another server leads now, or nobody
		s.SinceLeader = c.stores.Hanging()
	}
	return s
}

// Ready returns a channel that is closed once the state holds everything committed before the
// start of this server.
func (c *Cluster) Ready() <-chan struct{} { return c.ready }
