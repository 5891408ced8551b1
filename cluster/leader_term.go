package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"berth/internal/retry"
)

// runTerm runs everything that only the leader does, for one Raft term. The work starts once the state includes all
// previously committed entries. After ctx is canceled, runTerm waits until every proposed command has an outcome.
func (c *Cluster) runTerm(ctx context.Context) {
	term := c.raft.CurrentTerm()
	err := c.applyEarlierEntries(ctx)
	if err != nil || c.raft.CurrentTerm() != term {
		c.log.Warn("lost leadership before the term started", "term", term, "error", err)
		return
	}

	c.log.Info("leading", "node", c.cfg.NodeID, "term", term)
	c.termsLed.Add(1)
	c.settledTerm.Store(term) // reads can now be served from this server's state
	c.setReady()
	c.network.mesh.notifier.Notify() // wake the requests that are waiting for a leader

	for ctx.Err() == nil {
		c.runTermWork(ctx, term)
	}
}

// runTermWork runs a term's tasks until ctx is canceled. It also returns if the wall clock jumps forward, so that the
// caller can restart the tasks with the new time.
func (c *Cluster) runTermWork(ctx context.Context, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	clock := newTermClock(c.cfg.Now, c.wallClock())

	var work sync.WaitGroup
	work.Go(func() {
		defer cancel()
		if jump := clock.waitForClockJump(ctx); jump > 0 {
			c.log.Warn("clock jumped forward or node was suspended; advancing cluster time",
				"by", jump.Round(time.Second))
		}
	})
	work.Go(func() { c.proposer.serve(ctx, clock) })
	work.Go(func() { c.reader.serve(ctx, term) })
	work.Go(func() { c.runLeaderWork(ctx, term) })
	if c.cfg.Listen != "" {
		work.Go(func() { c.runAutopilot(ctx) })
	} else if !c.cfg.isDraft {
		work.Go(func() { c.raiseVersionAlone(ctx) })
	}
	work.Wait()
}

// applyEarlierEntries waits until the state includes all entries committed before this server's term.
//
// A new leader may still have a leadership transfer pending from its previous term. Raft rejects new entries until
// that finishes, so this retries.
func (c *Cluster) applyEarlierEntries(ctx context.Context) error {
	for {
		err := c.raft.Barrier(0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		if !retry.Sleep(ctx, retryPause, nil) {
			return err
		}
	}
}

// When Config.RunLeader fails, it's retried with exponential backoff between these bounds.
const (
	minLeaderWorkPause = time.Second
	maxLeaderWorkPause = 30 * time.Second
)

// runLeaderWork calls Config.RunLeader until it succeeds, another server takes over, or ctx is canceled.
func (c *Cluster) runLeaderWork(ctx context.Context, term uint64) {
	for pause := minLeaderWorkPause; ; pause = min(2*pause, maxLeaderWorkPause) {
		err := c.cfg.RunLeader(ctx, term)
		if err == nil || ctx.Err() != nil {
			return
		}

		c.log.Error("leader loop failed", "error", err)
		if err := c.raft.LeadershipTransfer().Error(); err == nil {
			return
		}

		retry.Warn(c.log, "no other server can take over; will retry as leader", err, "after", pause)
		if !retry.Sleep(ctx, pause, nil) {
			return
		}
	}
}

// termRunner runs leadership terms one at a time. A term starts only after all of the previous term's work has
// stopped.
type termRunner struct {
	ctx    context.Context
	run    func(context.Context)
	cancel context.CancelFunc // ends the current term
	last   chan struct{}      // closed when the latest term has ended
}

func newTermRunner(ctx context.Context, run func(context.Context)) *termRunner {
	last := make(chan struct{})
	close(last)
	return &termRunner{ctx: ctx, run: run, cancel: func() {}, last: last}
}

// setLeading ends the current term and, if isLeader is true, starts the next. It must not block: its caller receives
// Raft's leadership notifications, and Raft stalls until each one is received.
func (t *termRunner) setLeading(isLeader bool) {
	t.cancel()
	if !isLeader {
		return
	}

	ctx, cancel := context.WithCancel(t.ctx)
	previous := t.last
	done := make(chan struct{})
	t.cancel = cancel
	t.last = done
	go func() {
		defer close(done)
		defer cancel()
		<-previous
		t.run(ctx)
	}()
}

// end ends the current term, and returns a channel that's closed once its work has stopped.
func (t *termRunner) end() <-chan struct{} {
	t.cancel()
	return t.last
}
