package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// A gang is a job whose containers, called ranks, work together (see gang.go). This file makes them stop together,
// which happens in two cases:
//   - One rank fails or is stopped, so the others can't continue.
//   - The gang has a launcher, meaning that only rank 0 runs the user's program (as with mpirun), and rank 0 succeeds.

// stopGangs stops the remaining ranks of each gang in which the current log entry has stopped or ended a rank. It's
// called after the entry's own changes, so that a run that the entry stopped directly keeps the reason it was given.
func (t instanceRules) stopGangs() {
	for len(t.gangEndingRuns) > 0 {
		cause := runs.Get(t, "id", t.gangEndingRuns[0])
		t.gangEndingRuns = t.gangEndingRuns[1:]

		causeStatus := "is stopping"
		if cause.Phase.IsTerminal() {
			causeStatus = "ended (" + string(cause.Phase) + ")"
		}

		for other := range instances.Scan(t, "gang", cause.Group) {
			otherRun := t.latestRun(other)
			alreadyEnding := isStoppingOrUnsuccessful(otherRun) || otherRun.Phase.IsTerminal()
			if otherRun.Attempt != cause.Attempt || alreadyEnding {
				continue
			}

			switch {
			case otherRun.Phase == model.PhasePending:
				// The whole gang was still queued, so every rank ends for the same reason.
				t.runs.end(otherRun, cause.Phase, cause.Reason, cause.Message)
			case hasLauncherSucceeded(cause):
				t.runs.stop(otherRun, model.ReasonLauncherEnded, "rank 0 finished successfully")
			default:
				t.runs.stop(otherRun, model.ReasonGangRankEnded,
					fmt.Sprintf("rank %d %s: %s", cause.Rank, causeStatus, cause.Message))
			}
		}
	}
}

// stopsOtherRanks reports whether the other ranks of a run's gang must stop, in either of the two cases above.
func stopsOtherRanks(run *model.Run) bool {
	return isStoppingOrUnsuccessful(run) || hasLauncherSucceeded(run)
}

// isStoppingOrUnsuccessful reports whether a run is stopping, or has ended without success.
func isStoppingOrUnsuccessful(run *model.Run) bool {
	if run.Phase.IsTerminal() {
		return run.Phase != model.PhaseSucceeded
	}
	return run.Desired == model.RunDesiredStopped || run.Phase == model.PhaseStopping
}

// hasLauncherSucceeded reports whether a run is the launcher of its gang, and has succeeded.
func hasLauncherSucceeded(run *model.Run) bool {
	return run.HasLauncher && run.Rank == 0 && run.Phase == model.PhaseSucceeded
}

// gangEndCause returns the run whose outcome decides whether an instance restarts. last is the instance's last run.
//
// If the instance isn't part of a gang, the result is last. For a rank, it's the run that caused the gang to end. The
// result is nil until all ranks have finished, and also if any rank was deleted or is meant to stay stopped.
func (t instanceRules) gangEndCause(inst *model.Instance, last *model.Run) *model.Run {
	if inst.Group == "" {
		return last // not part of a gang
	}

	isStopped := func(rank *model.Instance) bool { return rank.Desired != model.DesiredRunning }
	if slices.ContainsFunc(gangRanks(t, inst), isStopped) {
		return nil
	}
	return inst.FindEndCause(t.view().Gang(inst.Group))
}

// WithGangs returns every run that would end if the given active runs were stopped: the runs themselves and the other
// ranks of their gangs. It leaves out runs that were already told to stop.
func WithGangs(in memdb.Reader, stopped []*model.Run) (affected []*model.Run) {
	for _, run := range stopped {
		inst := instances.Get(in, "id", run.Instance)
		for _, rank := range gangRanks(in, inst) {
			r := runs.Get(in, "id", rank.Run)
			if r.Phase.IsActive() && r.Desired == model.RunDesiredRunning && !slices.Contains(affected, r) {
				affected = append(affected, r)
			}
		}
	}
	return affected
}
