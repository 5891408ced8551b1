package leader

import (
	"context"
	"time"

	"berth/model"
	"berth/state"
)

// term gives the leader's loops, such as the scheduler, access to the cluster during one Raft term. It implements
// proposer.
type term struct {
	cluster Cluster
	now     func() time.Time
	leases  *leaseManager
	onPanic state.PanicHandler
}

// proposer reads the state and proposes commands on behalf of the cluster itself.
type proposer interface {
	View() state.View
	// Now returns roughly the timestamp that the next entry will get. It ignores wall clock jumps within a term.
	Now() time.Time
	// Propose returns once the command has been applied. If the state rejects it, the error is a *model.Error.
	Propose(ctx context.Context, cmd state.Command) error
}

// monotonicClock returns a clock that starts at the current wall clock time and ignores any later jumps. The log
// timestamps a leader's entries the same way.
func monotonicClock(now func() time.Time) func() time.Time {
	start := now()
	return func() time.Time {
		elapsed := now().Sub(start) // Sub uses the monotonic clock
		return start.Add(elapsed)
	}
}

func (t *term) View() state.View { return t.cluster.View() }

func (t *term) Now() time.Time { return t.now() }

// Propose proposes cmd on behalf of the system. If applying cmd panics, it retries the command in smaller parts.
func (t *term) Propose(ctx context.Context, cmd state.Command) error {
	_, err := t.cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
	return t.retryInParts(ctx, cmd, err)
}

// RenewLeases renews the active runs' leases that are due. The scheduler calls it before placing pending runs. A panic
// is returned as an error.
func (t *term) RenewLeases(ctx context.Context) error {
	return t.onPanic.Guard("lease renewal", func() error { return t.leases.RenewRecent(ctx) })
}

// ProposePlacements proposes the scheduler's placements without waiting for them to be applied. Call applied to wait
// for that. Like Propose, applied retries the command in smaller parts after a panic.
func (t *term) ProposePlacements(ctx context.Context, placements []state.Placement) (applied func() error, err error) {
	cmd := &state.PlaceRuns{Placements: placements}
	wait, err := t.cluster.ProposeAsync(ctx, cmd, state.Caller{Role: model.RoleSystem})
	if err != nil {
		return nil, err
	}

	applied = func() error {
		err := wait()
		return t.retryInParts(ctx, cmd, err)
	}
	return applied, nil
}
