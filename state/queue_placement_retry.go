package state

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// FailedPlaces has the places (nodes and devices) on which the earlier runs of an instance have failed in a row.
// The scheduler reads them, to try the next run elsewhere.
type FailedPlaces struct {
	Latest  *model.Run // the latest of these runs
	Nodes   []string   // ids
	Devices []string   // UUIDs; for MIG slices also those of their GPUs
	// WaitUntil has, by id of the node or the device, the time until which the next run stays in the queue rather than
	// use this place again; nil: the next run doesn't wait.
	WaitUntil map[string]time.Time
}

// maxEarlierRuns is how many earlier runs count.
const maxEarlierRuns = 8

// FailedPlaces returns the places on which the runs before a run have failed in a row; nil: there are none. For a
// rank of a gang, the places of all ranks count. The run may be missing in the state, but its instance must be
// there.
func (v View) FailedPlaces(run *model.Run) *FailedPlaces {
	inst := v.Instance(run.Instance)
	// The first run of an instance has no earlier runs.
	if inst == nil || inst.Attempts == 0 || inst.Attempts == 1 && inst.Run == run.ID {
		return nil
	}

	failed := &FailedPlaces{}
	for _, rank := range gangRanks(v.txn, inst) {
		previous := v.Run(rank.Run)
		if previous != nil && !previous.Phase.IsTerminal() {
			previous = v.Run(previous.Replaces)
		}
		failed.addSeries(v.txn, previous)
	}

	if failed.Latest == nil {
		return nil
	}

	if run.Restarts > 0 && inst.Group == "" && !hasWorked(failed.Latest, v.At()) && !isArrayIdle(v, run) {
		failed.WaitUntil = map[string]time.Time{}
		for _, p := range placesOf(v.txn, failed.Latest) {
			failed.WaitUntil[p.id()] = waitUntil(v.txn, p.failures(), failed.Latest)
		}
	}
	return failed
}

// isArrayIdle reports whether a run belongs to an array without active tasks, all of which a waiting retry could hold up.
func isArrayIdle(in memdb.Reader, run *model.Run) bool {
	isSibling := func(r *model.Run) bool { return r.Array == run.Array }
	return run.Array != "" && memdb.First(memdb.Filter(runs.Scan(in, "live", run.Workspace, RunsActive), isSibling)) == nil
}

// neutralStopReasons say nothing about the program, so a run with such a stop doesn't end a series of failures.
var neutralStopReasons = []string{model.ReasonPreempted, model.ReasonGPUsReclaimed, model.ReasonNodeDrained,
	model.ReasonGPUDrained, model.ReasonReserved, model.ReasonGangRankEnded}

// addSeries adds the places of a failed run, and of the failed runs before.
func (f *FailedPlaces) addSeries(in memdb.Reader, run *model.Run) {
	for range maxEarlierRuns {
		if run == nil || run.Node == "" {
			return
		}

		switch {
		case mayPlaceBeCause(run) || run.Phase == model.PhaseLost || hasEndedBeforeStart(run) ||
			run.Reason == model.ReasonMoveFailed || run.Reason == model.ReasonRestoreFailed:
			f.add(in, run)
		case !slices.Contains(neutralStopReasons, run.StopReason):
			return
		}
		run = runs.Get(in, "id", run.Replaces)
	}
}

func (f *FailedPlaces) add(in memdb.Reader, run *model.Run) {
	f.Latest = cmp.Or(f.Latest, run)
	f.Nodes = append(f.Nodes, run.Node)
	for _, a := range run.Devices {
		f.Devices = append(f.Devices, a.UUID)
		if d := devices.Get(in, "id", a.UUID); d != nil && d.Parent != "" {
			f.Devices = append(f.Devices, d.Parent)
		}
	}
}

// waitUntil returns until when a restart avoids the node or device that has these failures: model.MaxRestartDelay for
// each failure, counted from the latest failure. The wait is limited, because the program may be the cause. A
// successful run there clears the failures, and so ends the wait. Unless another job or task has failed there at about the
// same time as own or in a longer series, nothing points to the place, and there's no wait.
func waitUntil(in memdb.Reader, failures gpu.RunFailures, own *model.Run) time.Time {
	if !slices.ContainsFunc(failures, func(f gpu.RunFailure) bool {
		other := runs.Get(in, "id", f.Run)
		return other != nil && other.Instance != own.Instance &&
			(failures.AreSuspicious() || own.Times.Ended.Sub(other.Times.Ended) < model.MaxRestartDelay)
	}) {
		return time.Time{}
	}

	latest := runs.Get(in, "id", failures[len(failures)-1].Run)
	if latest == nil {
		return time.Time{}
	}
	return latest.Times.Ended.Add(time.Duration(len(failures)) * model.MaxRestartDelay)
}
