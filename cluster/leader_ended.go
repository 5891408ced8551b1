package cluster

import (
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
)

// replaceEndedLeader starts an election if the process of the leader has ended. The code that connects the servers (mesh)
// calls replaceEndedLeader for each server that refuses a TCP connection; nothing happens unless that server is the
// leader. Raft's followers check only at random times whether they have contact to the leader: they notice a lost leader
// after one to three heartbeat timeouts. replaceEndedLeader lets this server check after one heartbeat timeout.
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
	_ = c.raft.ReloadConfig(conf) // was valid before
}
