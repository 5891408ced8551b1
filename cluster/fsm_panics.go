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
	panicInterval    = time.Minute    // between two log lines about the same work, and between two snapshots
	panicWarningTime = 24 * time.Hour // for which berth status shows a panic
)

// PanicLog records the panics that this server has recovered from in rules: the code that prepares and applies
// commands, and the loops of the leader. The methods may be called by any goroutine.
type PanicLog struct {
	log      *slog.Logger
	recorded chan struct{} // signals a panic

	mu       sync.Mutex
	loggedAt map[string]time.Time // by the work that has failed
	latest   string               // key in loggedAt
}

func newPanicLog(log *slog.Logger) *PanicLog {
	return &PanicLog{log: log, recorded: make(chan struct{}, 1), loggedAt: map[string]time.Time{}}
}

// Record is a state.PanicHandler.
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

// Warning tells the operator about the latest panic; empty: there was none recently.
func (p *PanicLog) Warning() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.loggedAt[p.latest]
	if time.Since(at) > panicWarningTime {
		return ""
	}
	return fmt.Sprintf("%s failed at %s due to a bug, but berthd is still running. "+
		"Please report the bug and include the stack trace: journalctl -u berthd -g 'recovered from panic'", p.latest, words.Time(at))
}

// snapshotAfterPanics writes a snapshot after a panic. A log entry that causes a panic is refused, and the snapshot keeps
// it from being applied again at the next start. A berthd without the bug would accept such an entry, although its caller
// was told that nothing was done.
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
