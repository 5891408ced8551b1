package leader

import (
	"context"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// A bug in a rule (code that applies a command to the state, or code of the scheduler) must not stop the cluster. Its
// panic is recovered, and becomes an error with model.CodeRuleFailed. The leader then does as much of the remaining work
// as possible.

// failedRulePause is the time after which a loop starts again when a rule has panicked.
const failedRulePause = 5 * time.Second

func hasRuleFailed(err error) bool { return model.CodeOf(err) == model.CodeRuleFailed }

// keepRunning runs a loop again after a panic in the loop or in one of its commands. The other loops go on, and this
// server stays the leader, because the next leader would have the same bug.
func (l *Leader) keepRunning(ctx context.Context, name string, loop func(context.Context) error) error {
	return repeat(ctx, func() error {
		err := l.OnPanic.Guard(name, func() error { return loop(ctx) })
		if err != nil && !hasRuleFailed(err) {
			return err
		}
		retry.Sleep(ctx, failedRulePause, nil)
		return nil
	})
}

// retryInParts proposes the parts of a command one by one if err says that a rule has panicked. So if one run triggers a
// bug, the other runs are still placed, and their leases (their permitted running time) are still renewed. The result is
// err, unless a part has another error.
func (t *term) retryInParts(ctx context.Context, cmd state.Command, err error) error {
	if !hasRuleFailed(err) {
		return err
	}
	for _, part := range divideCommand(t.View(), cmd) {
		if partErr := t.Propose(ctx, part); partErr != nil && !hasRuleFailed(partErr) {
			return partErr
		}
	}
	return err
}

// divideCommand returns smaller commands that together do the work of a command; nil: there are none.
func divideCommand(view state.View, cmd state.Command) (parts []state.Command) {
	switch c := cmd.(type) {
	case *state.RenewLeases:
		for _, runs := range splitInHalves(c.Runs) {
			parts = append(parts, &state.RenewLeases{Node: c.Node, Stamp: c.Stamp, Runs: runs})
		}
	case *state.ExpireLeases:
		for _, runs := range splitInHalves(c.Runs) {
			parts = append(parts, &state.ExpireLeases{Term: c.Term, Runs: runs})
		}
	case *state.ChargeRuns:
		for _, runs := range splitInHalves(c.Runs) {
			parts = append(parts, &state.ChargeRuns{Runs: runs})
		}
	case *state.EvictRuns:
		for _, runs := range splitInHalves(c.Runs) {
			parts = append(parts, &state.EvictRuns{Runs: runs})
		}
	case *state.PlaceRuns:
		for _, groups := range splitInHalves(groupByGang(view, c.Placements)) {
			parts = append(parts, &state.PlaceRuns{Placements: slices.Concat(groups...)})
		}
	case *state.Tick:
		for part := 1; c.Part == 0 && part <= state.TickParts(); part++ {
			parts = append(parts, &state.Tick{Part: part})
		}
	}
	return parts
}

func splitInHalves[T any](all []T) [][]T {
	if len(all) < 2 {
		return nil
	}
	return [][]T{all[:len(all)/2], all[len(all)/2:]}
}

// groupByGang returns one group for each gang (runs that must be placed together) and for each other run.
func groupByGang(view state.View, placements []state.Placement) (groups [][]state.Placement) {
	lastGang := ""
	for _, p := range placements {
		run := view.Run(p.Run)
		if run == nil {
			continue
		}
		if run.Group == "" || run.Group != lastGang {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], p)
		lastGang = run.Group
	}
	return groups
}
