package model

import (
	"cmp"
	"slices"
)

// FindEndCause returns the run that has ended the gang of an instance: the first run that has ended by itself without
// success, or the first run if all have succeeded. If that run's process has failed and another run was lost with its
// node, the lost run is the result, because the loss has often caused the failure. The result is nil until all runs have
// ended. Status, restart, dependencies and notification all follow this run.
func (i *Instance) FindEndCause(runs []*Run) *Run {
	if len(runs) == 0 || slices.ContainsFunc(runs, func(r *Run) bool { return !r.Phase.IsTerminal() }) {
		return nil
	}

	order := func(r *Run) int {
		switch {
		case r.Phase == PhaseSucceeded:
			return 2
		case r.StopReason == ReasonGangRankEnded:
			return 1
		}
		return 0
	}

	first := slices.MinFunc(runs, func(a, b *Run) int { return cmp.Or(order(a)-order(b), a.Times.Ended.Compare(b.Times.Ended)) })
	lost := slices.IndexFunc(runs, func(r *Run) bool { return r.Phase == PhaseLost })
	if lost >= 0 && first.Phase == PhaseFailed && IsProcessFailure(first.Reason) {
		return runs[lost]
	}
	return first
}

// ReasonGangRankEnded is the stop reason of the other ranks after one rank of a gang has
// ended.
const ReasonGangRankEnded = "gang_job_ended"

// ReasonLauncherEnded is the stop reason of the other ranks after the launcher of a gang (rank 0, if only it runs the
// command) has succeeded. These ranks end in PhaseSucceeded, with this reason.
const ReasonLauncherEnded = "launcher_ended"

// ReasonEndedBeforeLauncher is the reason of the failure of a rank that should serve SSH, but has exited with code 0.
const ReasonEndedBeforeLauncher = "ended_before_launcher"
