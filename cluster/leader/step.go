package leader

import (
	"context"

	"berth/scheduler"
)

// Stepper does the work of Leader.Run in single steps, for a simulation that controls the Leader's clocks, such as the
// demo. A Stepper delivers no notifications, and isn't safe for concurrent use.
type Stepper struct {
	leader *Leader
	term   *term
	loop   *scheduler.Loop
}

// NewStepper begins the Raft term with the given number, and creates the cluster if no cluster exists.
func (l *Leader) NewStepper(ctx context.Context, cluster Cluster, number uint64) (*Stepper, error) {
	t, loop := l.newTerm(cluster, number)
	return &Stepper{l, t, loop}, l.prepareState(ctx, t)
}

// Step does one pass of each loop of the leader.
func (s *Stepper) Step(ctx context.Context) error {
	t := s.term
	if _, err := t.leases.RunOnce(ctx, s.leader.Boottime()); err != nil {
		return err
	}
	if _, err := (&ticker{t}).RunOnce(ctx, t.View()); err != nil {
		return err
	}
	if _, err := (&evictor{t, s.loop.Planner.CanMove}).RunOnce(ctx, t.View()); err != nil {
		return err
	}

	if _, err := s.leader.history.RunOnce(ctx, t); err != nil {
		return err
	}

	_, err := s.loop.RunOnce(ctx, t.View(), t.Now())
	return err
}
