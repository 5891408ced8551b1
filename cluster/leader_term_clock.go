package cluster

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/state"
)

// termClock provides the timestamps for a term's log entries: the wall clock time at the start of the term, plus the
// monotonic time since then. That keeps a jump of the wall clock from reaching the log right away.
type termClock struct {
	now       func() time.Time // includes a monotonic reading
	wall      func() time.Time
	start     time.Time // the result of now at the start of the term
	wallStart time.Time // the result of wall at the start of the term
}

func newTermClock(now, wall func() time.Time) termClock {
	return termClock{now: now, wall: wall, start: now(), wallStart: wall()}
}

// entryTime returns the timestamp for an entry that's proposed now.
func (t termClock) entryTime() time.Time {
	elapsed := t.now().Sub(t.start)
	return t.wallStart.Add(elapsed)
}

// forCommand returns the clock to use for cmd, which is normally t. For ResetClock, the command that turns the state's
// time back, it returns a new clock, because the wall clock may have been wrong when the term started.
func (t termClock) forCommand(cmd state.Command) termClock {
	if _, ok := cmd.(*state.ResetClock); ok {
		return newTermClock(t.now, t.wall)
	}
	return t
}

const (
	jumpCheckInterval = time.Minute // how often the term's clock is compared with the wall clock
	minClockJump      = time.Minute // smaller differences are ignored

	// jumpConfirmations is how many check intervals a jump must last, so that a wall clock that's only briefly wrong,
	// or a server with a wrong clock that only briefly leads, has no effect.
	jumpConfirmations = 5
)

// waitForClockJump waits until the wall clock has been ahead of the term's clock for five minutes, and returns the
// difference. It returns 0 if ctx is canceled first.
//
// A machine's clock can be behind when berthd starts, and be corrected later. Without this check, timestamps would lag
// for the whole term. If earlier entries had later timestamps, the state's time would even stand still until the new
// ones caught up, because an ordinary entry can't turn it back.
func (t termClock) waitForClockJump(ctx context.Context) time.Duration {
	// The intervals are counted from the last check that saw no jump, or else from the first check.
	for intervals := 0; ; intervals++ {
		jump := t.wall().Sub(t.entryTime())
		if jump < minClockJump {
			intervals = 0
		} else if intervals == jumpConfirmations {
			return jump
		}
		if !retry.Sleep(ctx, jumpCheckInterval, nil) {
			return 0
		}
	}
}

// wallClock returns a clock without monotonic readings, so that differences between its times include clock jumps.
func (c *Cluster) wallClock() func() time.Time {
	if c.cfg.simulated != nil && c.cfg.simulated.wall != nil {
		return c.cfg.simulated.wall
	}
	return func() time.Time { return c.cfg.Now().Round(0) } // Round(0) strips the monotonic reading
}
