package leader

import (
	"context"
	"fmt"
	"time"

	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// evictionRetry is how soon the evictor checks again after proposing evictions. If the state ignores an eviction,
// nothing changes, so nothing else would wake the evictor.
const evictionRetry = time.Second

// evictor moves runs off broken GPUs. It runs on the leader, and proposes evictions through the Raft log so that the
// runs can be placed on other GPUs.
type evictor struct {
	cluster proposer
	canMove func(state.View, *model.Run) bool // reports whether other GPUs could hold a run
}

// Run evicts runs until ctx is done, and then returns nil. It wakes whenever devices, nodes or runs change.
func (e *evictor) Run(ctx context.Context) error {
	return repeat(ctx, func() error {
		view := e.cluster.View()
		started := time.Now()
		next, err := e.RunOnce(ctx, view)
		if err != nil {
			return err
		}

		// Rest for ten times as long as the pass took, so that frequent changes can't keep a core busy.
		pause := min(10*time.Since(started), evictionRetry)
		retry.Sleep(ctx, pause, nil)

		waitForChange(ctx, view, next, state.TopicDevices, state.TopicNodes, state.TopicRuns)
		return nil
	})
}

// RunOnce proposes the evictions that are due in view. It returns the time until more are due, or noTimeout if that
// won't happen unless the state changes.
func (e *evictor) RunOnce(ctx context.Context, view state.View) (next time.Duration, err error) {
	now := e.cluster.Now()
	plan := view.PlanEvictions(now, func(run *model.Run) bool { return e.canMove(view, run) })
	if len(plan.Now) > 0 {
		if err := e.cluster.Propose(ctx, &state.EvictRuns{Runs: plan.Now}); err != nil {
			return 0, fmt.Errorf("evict %s from faulty GPUs: %w", words.Count(len(plan.Now), "run"), err)
		}
		return evictionRetry, nil
	}

	if plan.Waiting == 0 { // the rate limit on evictions isn't holding back any runs
		return noTimeout, nil
	}
	return max(evictionRetry, plan.Next.Sub(now)), nil
}
