package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"berth/internal/retry"
)

// runTerm runs everything for which this server must lead. It begins when the state holds all
// earlier committed entries. After the end of ctx it waits until each proposed command has its
// outcome.
func (c *Cluster) runTerm(ctx context.Context) {
	term := c.raft.CurrentTerm()
	if err := c.applyEarlierEntries(ctx); err != nil || c.raft.CurrentTerm() != term {
		c.log.Warn("lost leadership before the term started", "term", term, "error", err)
		return
	}

	c.log.Info("leading", "node", c.cfg.NodeID, "term", term)
	c.termsLed.Add(1)
	c.settledTerm.Store(term)
	c.setReady()
	c.network.mesh.notifier.Notify()
	for ctx.Err() == nil {
		c.runTermWork(ctx, term)
	}
}

// runTermWork runs the work of a term until ctx ends. It also returns after the wall clock was set forward. Then
// all work must begin again with the present time.
func (c *Cluster) runTermWork(ctx context.Context, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	clock := newTermClock(c.cfg.Now, c.wallClock())
	var work sync.WaitGroup
	work.Go(func() {
		defer cancel()
		if jump := clock.waitForClockJump(ctx); jump > 0 {
			c.log.Warn("clock jumped forward or node was suspended; advancing cluster time", "by", jump.Round(time.Second))
		}
	})

	work.Go(func() { c.proposer.serve(ctx, clock) })
	work.Go(func() { c.reader.serve(ctx, term) })
	work.Go(func() { c.runLeaderWork(ctx, term) })
	if c.cfg.Listen != "" {
		work.Go(func() { c.runAutopilot(ctx) })
	}
	work.Wait()
}

// applyEarlierEntries waits until the state holds all entries that were committed before this server's
// term. A new leader can still have an open request from its previous term that asked another server to
// take over leadership. Until that request ends, Raft refuses new entries.
func (c *Cluster) applyEarlierEntries(ctx context.Context) error {
	for {
		err := c.raft.Barrier(0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) || !retry.Sleep(ctx, retryPause, nil) {
			return err
		}
	}
}

// Bounds of the pause before failed leader work is tried again.
const (
	minLeaderWorkPause = time.Second
	maxLeaderWorkPause = 30 * time.Second
)

// runLeaderWork calls Config.RunLeader until success or the end of ctx.
func (c *Cluster) runLeaderWork(ctx context.Context, term uint64) {
	for pause := minLeaderWorkPause; ; pause = min(2*pause, maxLeaderWorkPause) {
		err := c.cfg.RunLeader(ctx, term)
		if err == nil || ctx.Err() != nil {
			return
		}

		c.log.Error("leader loop failed", "error", err)
		if c.raft.LeadershipTransfer().Error() == nil {
			return
		}

		c.log.Warn("no other server can take over; will retry as leader", "after", pause)
		if !retry.Sleep(ctx, pause, nil) {
			return
		}
	}
}

// termRunner runs the terms of leadership in sequence: a term begins only after all work of the
// previous term has ended.
type termRunner struct {
	ctx    context.Context
	run    func(context.Context)
	cancel context.CancelFunc // of the present term
	last   chan struct{}      // closed when the latest term has ended
}

func newTermRunner(ctx context.Context, run func(context.Context)) *termRunner {
	last := make(chan struct{})
	close(last)
	return &termRunner{ctx: ctx, run: run, cancel: func() {}, last: last}
}

// setLeading ends the present term and, if isLeader is true, begins the next. It returns at
// once, because Raft waits for the receiver of its leader channel.
func (t *termRunner) setLeading(isLeader bool) {
	t.cancel()
	if !isLeader {
		return
	}

	ctx, cancel := context.WithCancel(t.ctx)
	before := t.last
	done := make(chan struct{})
	t.cancel = cancel
	t.last = done
	go func() {
		defer close(done)
		defer cancel()
		<-before
		t.run(ctx)
	}()
}

// end ends the present term and returns a channel that is closed at the end of the term.
func (t *termRunner) end() <-chan struct{} {
	t.cancel()
	return t.last
}
