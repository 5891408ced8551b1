package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// FailedPlaces lists the places (nodes and devices) where an instance's most recent runs failed, one after another.
// The scheduler uses it to try the next run somewhere else.
type FailedPlaces struct {
	Latest  *model.Run // the most recent of the failed runs
	Nodes   []string   // node IDs
	Devices []string   // device UUIDs, including the parent GPU of each MIG slice

	// WaitUntil maps a node or device ID to the time until which the next run should stay queued rather than use
	// that place again. It is nil if the next run doesn't need to wait.
	WaitUntil map[string]time.Time
}

// maxEarlierRuns is how many of an instance's runs FailedPlaces looks back through.
const maxEarlierRuns = 8

// FailedPlaces returns the places where the runs just before run failed, or nil if there are none. If run is one rank
// (member) of a gang, the places of all ranks are included. The run doesn't have to be stored yet, but its instance
// does.
func (v View) FailedPlaces(run *model.Run) *FailedPlaces {
	inst := v.Instance(run.Instance)
	if inst == nil {
		return nil
	}
	firstRun := inst.Attempts == 0 || (inst.Attempts == 1 && inst.Run == run.ID)
	if firstRun {
		return nil
	}

	failed := &FailedPlaces{}
	for _, rank := range gangRanks(v.txn, inst) {
		// Start from the rank's last finished run.
		previous := v.Run(rank.Run)
		if previous != nil && !previous.Phase.IsTerminal() {
			previous = v.Run(previous.Replaces)
		}
		failed.addSeries(v.txn, previous)
	}

	if failed.Latest == nil {
		return nil
	}

	if shouldWaitForOtherPlace(v, run, inst, failed.Latest) {
		failed.WaitUntil = map[string]time.Time{}
		for _, p := range placesOf(v.txn, failed.Latest) {
			failed.WaitUntil[p.id()] = waitUntil(v.txn, p.failures(), failed.Latest)
		}
	}
	return failed
}

// shouldWaitForOtherPlace reports whether run, a run of inst, should stay queued for a while rather than go back to a
// suspect place (see waitUntil) where failedRun ran.
func shouldWaitForOtherPlace(v View, run *model.Run, inst *model.Instance, failedRun *model.Run) bool {
	isAutomaticRestart := run.Restarts > 0
	isRank := inst.Group != ""
	if !isAutomaticRestart || isRank {
		return false
	}
	if hasWorked(failedRun, v.At()) {
		return false // it ran for at least gpu.QuickFailureTime, so the place seems to work
	}
	return !isArrayIdle(v, run)
}

// isArrayIdle reports whether run belongs to an array (a job of independent tasks) that has no active tasks. In such an
// array, a retry that waits for a better place could hold up every task.
func isArrayIdle(in memdb.Reader, run *model.Run) bool {
	if run.Array == "" {
		return false
	}
	for active := range runs.Scan(in, "live", run.Workspace, RunsActive) {
		if active.Array == run.Array {
			return false
		}
	}
	return true
}

// neutralStopReasons are the stop reasons that say nothing about whether the workload works. A run that was stopped
// for one of them doesn't break a series of failures.
var neutralStopReasons = []string{
	model.ReasonPreempted, model.ReasonGPUsReclaimed, model.ReasonNodeDrained,
	model.ReasonGPUDrained, model.ReasonReserved, model.ReasonGangRankEnded,
}

// addSeries walks back from run through the runs that it replaced, and adds the place of each one that failed. It skips
// runs that were stopped for a neutral reason, and stops at any other run.
func (f *FailedPlaces) addSeries(in memdb.Reader, run *model.Run) {
	for range maxEarlierRuns {
		if run == nil || run.Node == "" {
			return
		}

		volumeFailed := run.Reason == model.ReasonMoveFailed || run.Reason == model.ReasonRestoreFailed
		failedHere := couldBePlaceFault(run) || run.Phase == model.PhaseLost || hasEndedBeforeStart(run) || volumeFailed
		if failedHere {
			f.add(in, run)
		} else if !slices.Contains(neutralStopReasons, run.StopReason) {
			return
		}
		run = runs.Get(in, "id", run.Replaces)
	}
}

func (f *FailedPlaces) add(in memdb.Reader, run *model.Run) {
	if f.Latest == nil {
		f.Latest = run
	}
	f.Nodes = append(f.Nodes, run.Node)
	for _, a := range run.Devices {
		f.Devices = append(f.Devices, a.UUID)
		if d := devices.Get(in, "id", a.UUID); d != nil && d.Parent != "" {
			f.Devices = append(f.Devices, d.Parent)
		}
	}
}

// waitUntil returns the time until which the restart of failedRun avoids a node or device, given the failures recorded
// there. It returns the zero time unless the place is suspect, which takes a failure of another job or task there too.
//
// The wait is model.MaxRestartDelay per failure, counted from the latest one. It is bounded because the workload itself
// may be at fault. A successful run in that place clears its failures, which ends the wait.
func waitUntil(in memdb.Reader, failures gpu.RunFailures, failedRun *model.Run) time.Time {
	implicatesPlace := func(f gpu.RunFailure) bool {
		other := runs.Get(in, "id", f.Run)
		if other == nil || other.Instance == failedRun.Instance {
			return false
		}
		isLongSeries := failures.AreSuspicious()
		isRecent := failedRun.Times.Ended.Sub(other.Times.Ended) < model.MaxRestartDelay
		return isLongSeries || isRecent
	}
	if !slices.ContainsFunc(failures, implicatesPlace) {
		return time.Time{}
	}

	latest := runs.Get(in, "id", failures[len(failures)-1].Run)
	if latest == nil {
		return time.Time{}
	}
	return latest.Times.Ended.Add(time.Duration(len(failures)) * model.MaxRestartDelay)
}
