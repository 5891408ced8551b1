package leader

import (
	"context"
	"fmt"
	"time"

	"berth/state"
)

// tickRetry is the wait after a Tick, the command that does all work that is due at the time of its log entry. The
// time of log entries can be behind the leader's clock; then the Tick does nothing and must be repeated.
const tickRetry = time.Second

// ticker proposes a Tick when something in the state has become due: a lifetime's
// end, a warning, the deletion of a volume or of a run's result files.
type ticker struct{ cluster proposer }

// Run works until ctx ends, which is no error. Changes of the state and due times wake
// the ticker.
func (s *ticker) Run(ctx context.Context) error {
	return repeat(ctx, func() error {
		view := s.cluster.View()
		next, err := s.RunOnce(ctx, view)
		if err == nil {
			waitForChange(ctx, view, next, state.TopicVolumes, state.TopicRuns, state.TopicInstances, state.TopicNodes, state.TopicDevices, state.TopicReservations,
				state.TopicImageNames, state.TopicWorkspaces)
		}
		return err
	})
}

// RunOnce proposes a Tick if something in the view is due, and returns the time until more is due;
// noTimeout: nothing becomes due unless the state changes.
func (s *ticker) RunOnce(ctx context.Context, view state.View) (next time.Duration, err error) {
	due := view.NextTickAt()
	now := s.cluster.Now()
	if due.IsZero() {
		return noTimeout, nil
	}
	if due.After(now) {
		return due.Sub(now), nil
	}
	if err := s.cluster.Propose(ctx, &state.Tick{}); err != nil {
		return 0, fmt.Errorf("process timers due at %s: %w", due.Format(time.RFC3339), err)
	}
	return tickRetry, nil
}
