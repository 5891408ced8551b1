package cluster

import (
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
)

// replaceEndedLeader speeds up the election when the leader's process has exited. The mesh calls it for every server
// that refuses a TCP connection, and it does nothing unless that server is the leader.
//
// Raft followers check on the leader at random intervals, so they take one to three heartbeat timeouts to notice that
// it's gone. This makes the check happen after one.
func (c *Cluster) replaceEndedLeader(node string) {
	followers := c.configuredServers()
	delete(followers, node)

	// The servers check one after the other, so that they don't become candidates at the same time and
	// split the votes.
	order := slices.Index(slices.Sorted(maps.Keys(followers)), c.cfg.NodeID)
	silence := c.cfg.Timers.Heartbeat + time.Duration(max(order, 0))*c.cfg.Timers.Heartbeat/4
	isExpectedToLead := func() bool {
		_, leader := c.raft.LeaderWithID()
		return NodeOf(leader) == node
	}

	if !isExpectedToLead() || !retry.Sleep(c.ctx, time.Until(c.raft.LastContact().Add(silence)), nil) {
		return
	}
	if !isExpectedToLead() || time.Since(c.raft.LastContact()) < silence {
		return
	}

	// Raft has no call that starts this check. But a follower checks its contact to the leader at once when its
	// heartbeat timeout is reduced, so the timeout is reduced by 1 ns and then restored.
	conf := c.raft.ReloadableConfig()
	shorter := conf
	shorter.HeartbeatTimeout--
	if err := c.raft.ReloadConfig(shorter); err != nil {
		c.log.Error("failed to trigger early leader election", "error", err)
		return
	}
	_ = c.raft.ReloadConfig(conf) // can't fail, since conf was valid before
}
