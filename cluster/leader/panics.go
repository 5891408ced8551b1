package leader

import (
	"context"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// A bug in a rule (the code that applies a command to the state, or the scheduler's code) must not stop the cluster.
// The panic is recovered and becomes an error with model.CodeRuleFailed. The leader then does as much of the remaining
// work as it can.

// failedRulePause is how long to wait before restarting a loop after a rule panicked.
const failedRulePause = 5 * time.Second

// hasRuleFailed reports whether err comes from a recovered panic in a rule.
func hasRuleFailed(err error) bool { return model.CodeOf(err) == model.CodeRuleFailed }

// keepRunning runs a loop, and restarts it if it or one of its commands panics. The other loops keep going and this
// server stays the leader, because the next leader would hit the same bug.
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

// retryInParts handles err, the result of proposing cmd. If cmd made a rule panic, retryInParts splits it up and
// proposes each part separately. That way, when one run triggers a bug, the other runs are still placed and their
// leases are still renewed. It returns err, unless a part fails for some other reason.
func (t *term) retryInParts(ctx context.Context, cmd state.Command, err error) error {
	if !hasRuleFailed(err) {
		return err
	}

	// Propose calls retryInParts again, so a part that still panics is split further.
	for _, part := range divideCommand(t.View(), cmd) {
		if partErr := t.Propose(ctx, part); partErr != nil && !hasRuleFailed(partErr) {
			return partErr
		}
	}
	return err
}

// divideCommand returns smaller commands that together do the work of cmd, or nil if cmd can't be divided.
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
		gangs := groupByGang(view, c.Placements)
		for _, groups := range splitInHalves(gangs) {
			parts = append(parts, &state.PlaceRuns{Placements: slices.Concat(groups...)})
		}
	case *state.Tick:
		if c.Part != 0 { // 0 runs every timer, and any other value selects one
			return nil // already divided
		}
		for part := 1; part <= state.TickParts(); part++ {
			parts = append(parts, &state.Tick{Part: part})
		}
	}
	return parts
}

// splitInHalves returns the two halves of items, or nil if it's too short to split.
func splitInHalves[T any](items []T) [][]T {
	if len(items) < 2 {
		return nil
	}
	middle := len(items) / 2
	return [][]T{items[:middle], items[middle:]}
}

// groupByGang groups the placements of each gang (runs that must be placed together), which must be adjacent in the
// list. Any other run is in a group by itself.
func groupByGang(view state.View, placements []state.Placement) (groups [][]state.Placement) {
	lastGang := ""
	for _, p := range placements {
		run := view.Run(p.Run)
		if run == nil {
			continue
		}

		inGang := run.Group != ""
		if !inGang || run.Group != lastGang {
			groups = append(groups, nil)
		}
		last := len(groups) - 1
		groups[last] = append(groups[last], p)
		lastGang = run.Group
	}
	return groups
}
