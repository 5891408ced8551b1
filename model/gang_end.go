package model

import (
	"cmp"
	"slices"
)

// A gang is a job whose containers, called ranks, start together. Each rank has its own run. In a gang with a launcher,
// only rank 0 (the launcher) runs the user's command, and the other ranks serve SSH until it exits.

// FindEndCause returns the run that caused a gang to end, or nil if some runs haven't ended yet. The gang's status,
// restarts, dependencies and notifications are all based on this run.
//
// The cause is the first run that ended unsuccessfully on its own, or the first to end if they all succeeded.
func (i *Instance) FindEndCause(runs []*Run) *Run {
	if len(runs) == 0 || slices.ContainsFunc(runs, func(r *Run) bool { return !r.Phase.IsTerminal() }) {
		return nil
	}

	// A lower score makes a run the more likely cause. Runs that ended unsuccessfully on their own come first, then
	// runs that were stopped because another rank ended, then runs that succeeded.
	score := func(r *Run) int {
		switch {
		case r.Phase == PhaseSucceeded:
			return 2
		case r.StopReason == ReasonGangRankEnded:
			return 1
		}
		return 0
	}

	cause := slices.MinFunc(runs, func(a, b *Run) int {
		return cmp.Or(score(a)-score(b), a.Times.Ended.Compare(b.Times.Ended))
	})

	// If a process failed and another run was lost with its node, the loss probably caused the failure.
	lost := slices.IndexFunc(runs, func(r *Run) bool { return r.Phase == PhaseLost })
	if lost >= 0 && cause.Phase == PhaseFailed && IsProcessFailure(cause.Reason) {
		return runs[lost]
	}
	return cause
}

// ReasonGangRankEnded is the stop reason for a gang's remaining ranks after one of them has ended.
const ReasonGangRankEnded = "gang_job_ended"

// ReasonLauncherEnded is the stop reason for a gang's other ranks after its launcher has succeeded. These ranks end in
// PhaseSucceeded.
const ReasonLauncherEnded = "launcher_ended"

// ReasonEndedBeforeLauncher means that a rank failed by exiting with code 0 while it should have been serving SSH.
const ReasonEndedBeforeLauncher = "ended_before_launcher"
