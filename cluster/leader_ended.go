package cluster

import (
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
)

// replaceExitedLeader speeds up the election when the leader's process has exited. It's called whenever another server,
// node, refuses a TCP connection, and does nothing unless that server is the leader.
//
// Raft followers check on the leader at random intervals, so they take one to three heartbeat timeouts to notice that
// it's gone. replaceExitedLeader triggers the check after about one timeout.
func (c *Cluster) replaceExitedLeader(node string) {
	followers := c.configuredServers()
	delete(followers, node)

	// Stagger the followers by ID, so that they don't all become candidates at once and split the vote.
	ids := slices.Sorted(maps.Keys(followers))
	requiredSilence := c.cfg.Timers.Heartbeat
	if position := slices.Index(ids, c.cfg.NodeID); position > 0 {
		requiredSilence += time.Duration(position) * c.cfg.Timers.Heartbeat / 4
	}

	stillLeader := func() bool {
		_, leader := c.raft.LeaderWithID()
		return NodeOf(leader) == node
	}
	if !stillLeader() {
		return
	}

	// Wait until the leader has been silent for long enough. Give up if it's heard from or replaced in the meantime.
	deadline := c.raft.LastContact().Add(requiredSilence)
	if !retry.Sleep(c.ctx, time.Until(deadline), nil) {
		return
	}
	if !stillLeader() || time.Since(c.raft.LastContact()) < requiredSilence {
		return
	}

	// Raft has no API to trigger the check. But a follower checks right away when its heartbeat timeout is reduced,
	// so reduce it by 1ns and then restore it.
	conf := c.raft.ReloadableConfig()
	shorter := conf
	shorter.HeartbeatTimeout--
	if err := c.raft.ReloadConfig(shorter); err != nil {
		c.log.Error("failed to trigger early leader election", "error", err)
		return
	}
	_ = c.raft.ReloadConfig(conf) // can't fail, since conf was valid before
}
