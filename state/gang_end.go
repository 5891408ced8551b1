package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// A gang is a job whose containers, called ranks, work together (see gang.go). If one rank fails or is stopped, all
// ranks stop. In a gang with a launcher, only rank 0 runs the command, as with mpirun, so the other ranks also stop
// when rank 0 succeeds.

// stopGangs stops the remaining ranks of each gang in which this entry has stopped or ended a rank. It runs after the
// command, so that any run the command itself stops keeps the command's reason.
func (t instanceRules) stopGangs() {
	for len(t.gangEndingRuns) > 0 {
		cause := runs.Get(t, "id", t.gangEndingRuns[0])
		t.gangEndingRuns = t.gangEndingRuns[1:]

		how := "is stopping"
		if cause.Phase.IsTerminal() {
			how = "ended (" + string(cause.Phase) + ")"
		}

		for other := range instances.Scan(t, "gang", cause.Group) {
			otherRun := t.latestRun(other)
			alreadyEnding := endsGang(otherRun) || otherRun.Phase.IsTerminal()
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
					fmt.Sprintf("rank %d %s: %s", cause.Rank, how, cause.Message))
			}
		}
	}
}

// stopsOtherRanks reports whether the other ranks of a run's gang must stop.
func stopsOtherRanks(run *model.Run) bool { return endsGang(run) || hasLauncherSucceeded(run) }

// endsGang reports whether a run is stopping or has ended without success, so that the other ranks can't continue.
func endsGang(run *model.Run) bool {
	if run.Phase.IsTerminal() {
		return run.Phase != model.PhaseSucceeded
	}
	return run.Desired == model.RunDesiredStopped || run.Phase == model.PhaseStopping
}

// hasLauncherSucceeded reports whether a run is the launcher of its gang, and has succeeded.
func hasLauncherSucceeded(run *model.Run) bool {
	return run.HasLauncher && run.Rank == 0 && run.Phase == model.PhaseSucceeded
}

// gangEndCause returns the run whose outcome decides whether the gang restarts. It returns nil until all ranks have
// finished, and also if any rank is deleted or stopped for good. An instance that isn't a rank depends only on its own
// last run, so that run is returned.
func (t instanceRules) gangEndCause(inst *model.Instance, last *model.Run) *model.Run {
	if inst.Group == "" {
		return last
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
