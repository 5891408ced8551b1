package leader

import (
	"context"
	"fmt"
	"time"

	"berth/state"
)

// tickRetry is how soon the ticker checks again after proposing a Tick. A Tick does the work that's due at the
// timestamp of its log entry. That timestamp can lag behind the leader's clock, in which case the Tick does nothing and
// has to be repeated.
const tickRetry = time.Second

// ticker proposes a Tick command whenever something in the replicated state comes due, such as the end of a lifetime
// limit, a warning, or the deletion of a volume or a run's results. The state never reads a clock, so nothing expires
// without a Tick.
type ticker struct{ cluster proposer }

// Run proposes ticks until ctx is done, and then returns nil. It wakes when the state changes or something comes due.
func (t *ticker) Run(ctx context.Context) error {
	return repeat(ctx, func() error {
		view := t.cluster.View()
		next, err := t.RunOnce(ctx, view)
		if err != nil {
			return err
		}

		waitForChange(ctx, view, next,
			state.TopicVolumes, state.TopicRuns, state.TopicInstances, state.TopicNodes,
			state.TopicDevices, state.TopicReservations, state.TopicImageNames, state.TopicWorkspaces,
			state.TopicCluster)
		return nil
	})
}

// RunOnce proposes a Tick if anything in view is due. It returns the time until more is due, or noTimeout if that
// won't happen unless the state changes.
func (t *ticker) RunOnce(ctx context.Context, view state.View) (next time.Duration, err error) {
	// After an upgrade or a restore, jobs may still be scheduled for deletion under the old default.
	if view.CanLiftRetention() {
		if err := t.cluster.Propose(ctx, &state.LiftRetention{}); err != nil {
			return 0, fmt.Errorf("lift the default retention period: %w", err)
		}
		return tickRetry, nil
	}

	now := t.cluster.Now()
	tick, due := view.NextTick(now)
	if due.IsZero() {
		return noTimeout, nil
	}
	if due.After(now) {
		return due.Sub(now), nil
	}

	if err := t.cluster.Propose(ctx, tick); err != nil {
		return 0, fmt.Errorf("process timers due at %s: %w", due.Format(time.RFC3339), err)
	}
	return tickRetry, nil
}
