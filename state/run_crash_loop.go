package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A job that keeps crashing gives its GPUs back after each crash, and would reclaim them before their next user has made
// any progress. So it waits while its victims are new. It doesn't look for older victims, which would lose more work.
// An array of short tasks can do the same without ever failing.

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
func isStartedByUser(run *model.Run) bool {
	return run.Restarts == 0 && run.Timeouts == 0 && run.Array == ""
}

// countCrash updates Instance.CrashLoop after a run of inst, or its whole gang, has ended.
func (t restarter) countCrash(inst *model.Instance, ended *model.Run) {
	holder := crashLoopHolder(t, ended)
	if holder == nil || ended.Node == "" {
		return
	}

	n := *holder
	hasWorked := resetsCounts(inst, ended) || ended.Phase == model.PhaseSucceeded && !inst.RestartPolicy.ShouldRestart(ended.Phase)
	if resetsCounts(inst, ended) || isStartedByUser(ended) {
		n.CrashLoop = model.CrashLoop{}
	} else if hasWorked {
		n.CrashLoop.Count = 0
		n.CrashLoop.LastAt = time.Time{}
	}

	if !hasWorked && ended.Reason != model.ReasonGPUFailed && (ended.Phase == model.PhaseFailed || ended.Phase == model.PhaseSucceeded) {
		n.CrashLoop.Count = min(n.CrashLoop.Count+1, maxCountedCrashes)
		n.CrashLoop.LastAt = t.at
	}

	if n.CrashLoop != holder.CrashLoop {
		t.instances.put(&n)
	}
}

// notePreemption records that other work was stopped for a waiting run.
func (t restarter) notePreemption(waiting *model.Run) {
	if array := instances.Get(t, "id", waiting.Array); array != nil && array.CrashLoop.PreemptingSince.IsZero() {
		n := *array
		n.CrashLoop.PreemptingSince = t.at
		t.instances.put(&n)
	}
}

// SparedUntil returns when a waiting run whose job keeps exiting early may stop victims, or zero if it may stop them now.
func SparedUntil(in memdb.Reader, waiting *model.Run, victims []*model.Run, now time.Time) (until time.Time) {
	if len(victims) == 0 || isStartedByUser(waiting) {
		return until
	}

	holder := crashLoopHolder(in, waiting)
	if holder == nil {
		return until
	}

	for _, v := range victims {
		end := latestOf(sparedFromCrashes(holder.CrashLoop, waiting, v), sparedFromShortTasks(holder, v))
		if end.After(now) && end.After(until) {
			until = end
		}
	}
	return until
}

func sparedFromCrashes(loop model.CrashLoop, waiting, victim *model.Run) (until time.Time) {
	// One crash, or the crashes of other tasks, only protect work that has already had to start over.
	if loop.Count > 0 && victim.Attempt > 1 || loop.Count > 1 && waiting.Restarts+waiting.Timeouts > 1 {
		return earliest(victim.Times.Assigned, loop.LastAt).Add(minSpareTime << (loop.Count - 1))
	}
	return until
}

// sparedFromShortTasks only protects work that has restarted since the array began to preempt. Short tasks are common, so
// the time doubles with the victim's restarts, not with the number of tasks.
func sparedFromShortTasks(job *model.Instance, victim *model.Run) (until time.Time) {
	since := job.CrashLoop.PreemptingSince
	if since.IsZero() || victim.Attempt < 2 || victim.Times.Created.Before(since) {
		return until
	}
	if ms := job.JobArray.ShortestMS; ms == 0 || ms >= model.RestartCountResetAfter.Milliseconds() {
		return until
	}
	doubled := minSpareTime << (min(victim.Attempt-1, maxCountedCrashes) - 1)
	return victim.Times.Assigned.Add(min(doubled, minSpareTime+victim.Times.Created.Sub(since))) // ignores earlier restarts
}
