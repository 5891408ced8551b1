package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// If one rank of a gang fails or is stopped, all ranks stop. In a gang with a
// launcher, only rank 0 runs the command, as with mpirun, and its success stops the other ranks too.

// stopGangs stops the other ranks of each gang in which the current log entry has ended or stopped a rank. It is
// called after the command, so that a run which the command itself stops keeps the command's reason.
func (t instanceRules) stopGangs() {
	for len(t.gangEndingRuns) > 0 {
		run := runs.Get(t, "id", t.gangEndingRuns[0])
		t.gangEndingRuns = t.gangEndingRuns[1:]
		how := "is stopping"
		if run.Phase.IsTerminal() {
			how = "ended (" + string(run.Phase) + ")"
		}

		for other := range instances.Scan(t, "gang", run.Group) {
			r := t.latestRun(other)
			switch {
			case r.Attempt != run.Attempt || endsGang(r) || r.Phase.IsTerminal():
			case r.Phase == model.PhasePending: // all ranks were waiting, so they get the same reason
				t.runs.end(r, run.Phase, run.Reason, run.Message)
			case isSucceededLauncher(run):
				t.runs.stop(r, model.ReasonLauncherEnded, "rank 0 finished successfully")
			default:
				t.runs.stop(r, model.ReasonGangRankEnded, fmt.Sprintf("rank %d %s: %s", run.Rank, how, run.Message))
			}
		}
	}
}

// stopsOtherRanks reports whether the other ranks of a run's gang must stop.
func stopsOtherRanks(run *model.Run) bool { return endsGang(run) || isSucceededLauncher(run) }

// endsGang reports whether a run has ended or is stopping so that the other ranks can't go
// on. A run that has succeeded doesn't end the gang.
func endsGang(run *model.Run) bool {
	if run.Phase.IsTerminal() {
		return run.Phase != model.PhaseSucceeded
	}
	return run.Desired == model.RunDesiredStopped || run.Phase == model.PhaseStopping
}

// isSucceededLauncher reports whether a run is the launcher of its gang, and has succeeded.
func isSucceededLauncher(run *model.Run) bool {
	return run.HasLauncher && run.Rank == 0 && run.Phase == model.PhaseSucceeded
}

// gangEndCause returns the run whose end decides whether the gang restarts. The result is nil until the last rank has
// ended, and if a rank is deleted or stopped for good.
func (t instanceRules) gangEndCause(inst *model.Instance, last *model.Run) *model.Run {
	if inst.Group == "" {
		return last
	}
	ranks := gangRanks(t, inst)
	isStopped := func(m *model.Instance) bool { return m.Desired != model.DesiredRunning }
	if slices.ContainsFunc(ranks, isStopped) {
		return nil
	}
	return inst.FindEndCause(t.view().Gang(inst.Group))
}

// WithGangs returns the runs that end if some active runs are stopped: these runs, and the other ranks of their gangs.
func WithGangs(in memdb.Reader, stopped []*model.Run) (all []*model.Run) {
	for _, run := range stopped {
		for _, rank := range gangRanks(in, instances.Get(in, "id", run.Instance)) {
			if r := runs.Get(in, "id", rank.Run); r.Phase.IsActive() && r.Desired == model.RunDesiredRunning && !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}
	return all
}
