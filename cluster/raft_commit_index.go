package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"berth/internal/retry"
)

// A follower applies an entry only after it learns from the leader's commit index that the entry is committed. When no
// further entry follows, Raft takes 50 to 100ms to send that index. The code in this file sends it sooner.

// commitIndexPause is how long to wait between attempts to send the commit index.
const commitIndexPause = 2 * time.Millisecond

// quietTime is how long the leader waits before it sends the commit index in a separate message. If a new command is
// pending by then, the message isn't needed, because Raft sends the commit index along with the new entry.
const quietTime = time.Millisecond

// announceCommits promptly tells all followers about new commits while this server is the leader. That way, nodes
// connected to a follower learn about new work as quickly as nodes connected to the leader. It starts one goroutine per
// follower, and runs until the server shuts down.
func (c *Cluster) announceCommits() {
	started := map[string]bool{c.cfg.NodeID: true} // this server needs no goroutine
	for c.ctx.Err() == nil {
		applied := c.fsm.applied.Changed()
		for node := range c.configuredServers() {
			if !started[node] {
				started[node] = true
				c.tasks.Go(func() { c.announceCommitsTo(node) })
			}
		}
		waitFor(c.ctx, applied, nil)
	}
}

// announceCommitsTo does the work of announceCommits for one follower, until this server shuts down.
func (c *Cluster) announceCommitsTo(node string) {
	var announced uint64
	for c.ctx.Err() == nil {
		applied := c.fsm.applied.Changed()
		index := c.raft.CommitIndex()
		if index == announced || c.raft.State() != raft.Leader {
			waitFor(c.ctx, applied, nil)
			continue
		}

		time.Sleep(quietTime)
		if c.pending.Load() > 0 {
			continue // the next entry will carry the commit index
		}

		// Heartbeat/4 is Raft's CommitTimeout. Give up after that, because Raft then sends the index itself.
		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Timers.Heartbeat/4)
		c.sendCommitIndex(ctx, node)
		cancel()
		announced = index
	}
}

// sendCommitIndex sends a follower the commit index right away. It retries until the follower has the committed entry
// or ctx is canceled.
//
// The message is an ordinary AppendEntries request and follows Raft's rules: this server is the leader in the
// message's term, and a follower with a different log rejects it.
func (c *Cluster) sendCommitIndex(ctx context.Context, node string) {
	term := c.raft.CurrentTerm()
	index := c.raft.CommitIndex()
	if c.raft.State() != raft.Leader {
		return
	}

	// Errors are ignored here and below, because this is only an optimization.
	var entry raft.Log
	if err := c.stores.GetLog(index, &entry); err != nil {
		return
	}

	to := latestServers(configurationOf(c.raft))[node]
	self := c.transport.EncodePeer(c.raftID, c.transport.LocalAddr())
	for c.raft.State() == raft.Leader && c.raft.CurrentTerm() == term {
		request := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(c.raftID),
				Addr:            self,
			},
			Term:              term,
			PrevLogEntry:      index,
			PrevLogTerm:       entry.Term,
			LeaderCommitIndex: index,
		}
		var response raft.AppendEntriesResponse
		err := c.transport.AppendEntries(to.ID, to.Address, request, &response)
		if err != nil || response.Success {
			return
		}

		// The follower doesn't have the entry yet.
		if !retry.Sleep(ctx, commitIndexPause, nil) {
			return
		}
	}
}
