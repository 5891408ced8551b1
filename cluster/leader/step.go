package leader

import (
	"context"

	"berth/scheduler"
)

// Stepper does the work of Leader.Run one step at a time, instead of in background loops. It's for simulations, such as
// the demo, that control the Leader's clocks. It delivers no notifications, and isn't safe for concurrent use.
type Stepper struct {
	leader *Leader
	term   *term
	loop   *scheduler.Loop
}

// NewStepper starts a Raft term, and creates the cluster if it doesn't exist.
func (l *Leader) NewStepper(ctx context.Context, cluster Cluster, termNumber uint64) (*Stepper, error) {
	t, loop := l.newTerm(cluster, termNumber)
	err := l.prepareState(ctx, t)
	return &Stepper{leader: l, term: t, loop: loop}, err
}

// Step runs one pass of each of the leader's loops: leases, timers, evictions, history pruning, and then scheduling.
func (s *Stepper) Step(ctx context.Context) error {
	t := s.term
	ticks := &ticker{t}
	evictions := &evictor{t, s.loop.Planner.CanMove}

	if _, err := t.leases.RunOnce(ctx, s.leader.Boottime()); err != nil {
		return err
	}
	if _, err := ticks.RunOnce(ctx, t.View()); err != nil {
		return err
	}
	if _, err := evictions.RunOnce(ctx, t.View()); err != nil {
		return err
	}
	if _, err := s.leader.history.RunOnce(ctx, t); err != nil {
		return err
	}
	_, err := s.loop.RunOnce(ctx, t.View(), t.Now())
	return err
}
