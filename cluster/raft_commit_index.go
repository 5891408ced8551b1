package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"berth/internal/retry"
)

// commitIndexPause is the time between two attempts to send the commit index.
const commitIndexPause = 2 * time.Millisecond

// quietTime is the wait before the leader sends the commit index in a message of its own. If a new command is pending
// after the wait, no such message is needed: Raft sends the commit index with the new entry.
const quietTime = time.Millisecond

// announceCommits tells all followers at once which entries are committed, while this server leads. So nodes
// that are connected to a follower learn of their work as quickly as nodes that are connected to the
// leader.
func (c *Cluster) announceCommits() {
	started := map[string]bool{c.cfg.NodeID: true}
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

func (c *Cluster) announceCommitsTo(node string) {
	for announced := uint64(0); c.ctx.Err() == nil; {
		applied := c.fsm.applied.Changed()
		index := c.raft.CommitIndex()
		if index == announced || c.raft.State() != raft.Leader {
			waitFor(c.ctx, applied, nil)
			continue
		}

		time.Sleep(quietTime)
		if c.pending.Load() > 0 {
			continue
		}

		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Timers.Heartbeat/4) // by then Raft sends the index itself
		c.sendCommitIndex(ctx, node)
		cancel()
		announced = index
	}
}

// sendCommitIndex tells a waiting server at once that its entry is committed. Raft itself tells
// followers with the next entry, or 50 to 100 ms later. The message is a normal message of Raft
// and keeps Raft's rules: this server leads in the term of the message, and a follower with a
// different log refuses the message.
func (c *Cluster) sendCommitIndex(ctx context.Context, node string) {
	term := c.raft.CurrentTerm()
	index := c.raft.CommitIndex()
	var entry raft.Log
	if c.raft.State() != raft.Leader || c.stores.GetLog(index, &entry) != nil {
		return
	}

	to := latestServers(configurationOf(c.raft))[node]
	self := c.transport.EncodePeer(c.raftID, c.transport.LocalAddr())
	for c.raft.State() == raft.Leader && c.raft.CurrentTerm() == term {
		var answer raft.AppendEntriesResponse
		err := c.transport.AppendEntries(to.ID, to.Address, &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(c.raftID),
				Addr:            self,
			},
			Term:              term,
			PrevLogEntry:      index,
			PrevLogTerm:       entry.Term,
			LeaderCommitIndex: index,
		}, &answer)

		if err != nil || answer.Success || !retry.Sleep(ctx, commitIndexPause, nil) { // without success, the follower lacks the entry
			return
		}
	}
}
