package cluster

import (
	"context"
	"time"

	"berth/internal/retry"
	"berth/state"
)

// termClock gives the log entries of a term their times: the wall clock at the beginning of
// the term plus the time since then. So a jump of the wall clock doesn't reach the log at once.
type termClock struct {
	now       func() time.Time // with the monotonic clock
	wall      func() time.Time
	start     time.Time // by now
	wallStart time.Time // by wall
}

func newTermClock(now, wall func() time.Time) termClock {
	return termClock{now, wall, now(), wall()}
}

func (t termClock) entryTime() time.Time { return t.wallStart.Add(t.now().Sub(t.start)) }

// forCommand returns the clock for a command. ResetClock sets the time of the state back, so
// it gets the present wall clock: the wall clock may have been wrong when the term began.
func (t termClock) forCommand(cmd state.Command) termClock {
	if _, ok := cmd.(*state.ResetClock); ok {
		return newTermClock(t.now, t.wall)
	}
	return t
}

const (
	jumpCheckInterval = time.Minute // between comparisons with the wall clock
	minClockJump      = time.Minute
	jumpConfirmations = 5 // comparisons in a row, so that a briefly wrong clock or leader has no effect
)

// waitForClockJump waits until the wall clock has been ahead of the term's clock for five minutes, and returns the
// difference; 0: ctx has ended. The clock of a host can be behind when berthd starts, and be corrected later. Without
// this check, the times of the entries would stay behind for the whole term. If earlier entries had later times, the time
// of the state would even stand still until the new entries catch up, because an ordinary entry can't set that time back.
func (t termClock) waitForClockJump(ctx context.Context) time.Duration {
	for ahead := 0; ; ahead++ {
		jump := t.wall().Sub(t.entryTime())
		if jump < minClockJump {
			ahead = 0
		} else if ahead == jumpConfirmations {
			return jump
		}
		if !retry.Sleep(ctx, jumpCheckInterval, nil) {
			return 0
		}
	}
}

// wallClock returns the wall clock without the monotonic clock, so that differences include jumps of the wall clock.
func (c *Cluster) wallClock() func() time.Time {
	if c.cfg.simulated != nil && c.cfg.simulated.wall != nil {
		return c.cfg.simulated.wall
	}
	return func() time.Time { return c.cfg.Now().Round(0) }
}
