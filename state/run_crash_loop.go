package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A job that keeps crashing gives its GPUs back after each crash, and would reclaim them before their next user has made
// any progress. So it waits while its victims are new. It doesn't look for older victims, which would lose more work.

// Victims are spared for minSpareTime after one crash, and twice as long after each further crash, up to 320 minutes.
const (
	minSpareTime      = 10 * time.Minute
	maxCountedCrashes = 6
)

// crashLoopHolder returns the instance that counts the crashes of a run's whole job, or nil.
func crashLoopHolder(in memdb.Reader, run *model.Run) *model.Instance {
	return instances.Get(in, "id", cmp.Or(run.Array, run.Group, run.Instance))
}

// isStartedByUser reports whether a run is neither a counted restart nor the next task of an array.
func isStartedByUser(run *model.Run) bool { return run.Restarts == 0 && run.Array == "" }

// countCrash updates Instance.CrashLoop after a run of inst, or its whole gang, has ended.
func (t restarter) countCrash(inst *model.Instance, ended *model.Run) {
	holder := crashLoopHolder(t, ended)
	if holder == nil || ended.Node == "" {
		return
	}
	n := *holder
	hasWorked := resetsCounts(inst, ended) || ended.Phase == model.PhaseSucceeded && !inst.RestartPolicy.ShouldRestart(ended.Phase)
	if hasWorked || isStartedByUser(ended) {
		n.CrashLoop = model.CrashLoop{}
	}
	if !hasWorked && ended.Reason != model.ReasonGPUFailed && (ended.Phase == model.PhaseFailed || ended.Phase == model.PhaseSucceeded) {
		n.CrashLoop = model.CrashLoop{Count: min(n.CrashLoop.Count+1, maxCountedCrashes), LastAt: t.at}
	}
	if n.CrashLoop != holder.CrashLoop {
		t.instances.put(&n)
	}
}

// SparedUntil returns when a waiting run that keeps crashing may stop victims, or zero if it may stop them now.
func SparedUntil(in memdb.Reader, waiting *model.Run, victims []*model.Run, now time.Time) (until time.Time) {
	if len(victims) == 0 || isStartedByUser(waiting) {
		return until
	}
	holder := crashLoopHolder(in, waiting)
	if holder == nil || holder.CrashLoop.Count == 0 {
		return until
	}
	loop := holder.CrashLoop
	for _, v := range victims {
		// One crash, or the crashes of other tasks, only protect work that has already had to start over.
		isSpared := v.Attempt > 1 || loop.Count > 1 && waiting.Restarts > 1
		end := earliest(v.Times.Assigned, loop.LastAt).Add(minSpareTime << (loop.Count - 1))
		if isSpared && end.After(now) && end.After(until) {
			until = end
		}
	}
	return until
}
