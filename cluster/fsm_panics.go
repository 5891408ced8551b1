package cluster

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/internal/words"
)

const (
	// panicInterval is the minimum time between log lines about panics in the same task, and between the snapshots
	// that panics trigger.
	panicInterval = time.Minute

	// panicWarningTime is how long berth status keeps warning about a panic.
	panicWarningTime = 24 * time.Hour
)

// PanicLog records the panics that this server has recovered from while preparing or applying commands, or in the
// leader's loops. It's safe for concurrent use.
type PanicLog struct {
	log      *slog.Logger
	recorded chan struct{} // signaled after each panic

	mu       sync.Mutex
	loggedAt map[string]time.Time // keyed by the task that panicked
	latest   string               // the task that was logged last
}

func newPanicLog(log *slog.Logger) *PanicLog {
	return &PanicLog{log: log, recorded: make(chan struct{}, 1), loggedAt: map[string]time.Time{}}
}

// Record logs a panic, at most once per panicInterval for each task. what names the task that panicked, and value is
// the result of recover. Record is a state.PanicHandler.
func (p *PanicLog) Record(what string, value any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.loggedAt[what]) >= panicInterval {
		p.latest = what
		p.loggedAt[what] = time.Now()
		p.log.Error("recovered from panic", "in", what, "error", fmt.Sprint("panic: ", value),
			"stack", string(debug.Stack()))
	}
	retry.Notify(p.recorded)
}

// Warning returns a message for the operator about the latest panic, or "" if there hasn't been one recently.
func (p *PanicLog) Warning() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.loggedAt[p.latest] // the zero time if nothing has panicked
	if time.Since(at) > panicWarningTime {
		return ""
	}
	return fmt.Sprintf("%s failed at %s due to a bug, but berthd is still running. "+
		"Please report the bug and include the stack trace: journalctl -u berthd -g 'recovered from panic'",
		p.latest, words.Time(at))
}

// snapshotAfterPanics writes a Raft snapshot whenever a panic is recorded, until the server shuts down.
//
// If applying a log entry panics, the entry is rejected, and the client is told that nothing happened. The snapshot
// keeps that entry from being replayed at the next startup, when a berthd with the bug fixed would accept it.
func (c *Cluster) snapshotAfterPanics() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.Panics.recorded:
		}

		if err := c.raft.Snapshot().Error(); err != nil && c.ctx.Err() == nil {
			c.log.Warn("failed to write snapshot after panic", "error", err)
		}
		retry.Sleep(c.ctx, panicInterval, nil)
	}
}
