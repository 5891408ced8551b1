package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A job that keeps crashing frees its GPUs after each crash. Its restart would then preempt whichever run got those
// GPUs, before that run made any progress. An array (a job with many independent tasks) can do the same without ever
// failing, if its tasks are short. To prevent this, such a job waits while its victims (the runs that it would preempt)
// are still new: they are "spared" for a time. The job doesn't look for older victims instead, since they would lose
// more work.

// Victims are spared for minSpareTime after one crash. The time doubles with each further crash, up to 320 minutes.
const (
	minSpareTime      = 10 * time.Minute
	maxCountedCrashes = 6
)

// crashLoopHolder returns the instance that holds the crash count for run: that of its array, that of its gang (a
// multi-node job), or else its own. It returns nil if that instance doesn't exist.
func crashLoopHolder(in memdb.Reader, run *model.Run) *model.Instance {
	return instances.Get(in, "id", cmp.Or(run.Array, run.Group, run.Instance))
}

// isStartedByUser reports whether a user started the run directly. That excludes restarts after a failure or timeout,
// and the tasks of an array.
func isStartedByUser(run *model.Run) bool {
	return run.Restarts == 0 && run.Timeouts == 0 && run.Array == ""
}

// countCrash updates Instance.CrashLoop after a run of inst, or its whole gang, has finished. It first forgets the
// earlier crashes if the run shows that the loop is over, and then counts the run itself if it crashed.
func (t restarter) countCrash(inst *model.Instance, ended *model.Run) {
	holder := crashLoopHolder(t, ended)
	if holder == nil || ended.Node == "" { // a run that was never placed can't have crashed
		return
	}

	ranLong := resetsCounts(inst, ended) // long enough to reset the counts of consecutive failures
	completed := ended.Phase == model.PhaseSucceeded && !inst.RestartPolicy.ShouldRestart(ended.Phase)

	updated := *holder
	switch {
	case ranLong || isStartedByUser(ended):
		updated.CrashLoop = model.CrashLoop{}
	case completed:
		// Keep PreemptingSince, because short tasks that succeed can still keep preempting other runs.
		updated.CrashLoop.Count = 0
		updated.CrashLoop.LastAt = time.Time{}
	}

	// A quick exit counts as a crash even if it was successful, as long as the run will be restarted.
	exited := ended.Phase == model.PhaseFailed || ended.Phase == model.PhaseSucceeded
	crashed := exited && !ranLong && !completed && ended.Reason != model.ReasonGPUFailed
	if crashed {
		updated.CrashLoop.Count = min(updated.CrashLoop.Count+1, maxCountedCrashes)
		updated.CrashLoop.LastAt = t.at
	}

	if updated.CrashLoop != holder.CrashLoop {
		t.instances.put(&updated)
	}
}

// notePreemption records the first time that other runs were preempted for an array's task. It does nothing if waiting
// isn't part of an array.
func (t restarter) notePreemption(waiting *model.Run) {
	if array := instances.Get(t, "id", waiting.Array); array != nil && array.CrashLoop.PreemptingSince.IsZero() {
		updated := *array
		updated.CrashLoop.PreemptingSince = t.at
		t.instances.put(&updated)
	}
}

// SparedUntil returns the time until which the victims are protected from a waiting run whose job keeps exiting early.
// It returns the zero time if the run can preempt them now.
func SparedUntil(in memdb.Reader, waiting *model.Run, victims []*model.Run, now time.Time) (until time.Time) {
	if len(victims) == 0 || isStartedByUser(waiting) {
		return time.Time{}
	}
	holder := crashLoopHolder(in, waiting)
	if holder == nil {
		return time.Time{}
	}

	for _, v := range victims {
		end := latestOf(sparedFromCrashes(holder.CrashLoop, waiting, v), sparedFromShortTasks(holder, v))
		if end.After(now) && end.After(until) {
			until = end
		}
	}
	return until
}

// sparedFromCrashes returns the time until which victim is protected from a job that keeps crashing, or the zero time
// if it isn't protected.
func sparedFromCrashes(loop model.CrashLoop, waiting, victim *model.Run) time.Time {
	// With a single crash, or crashes in other tasks of the array, only a victim that has already had to start over is
	// protected. Once the waiting run itself has crashed more than once, every victim is.
	victimRestarted := victim.Attempt > 1
	crashedRepeatedly := loop.Count > 1 && waiting.Restarts+waiting.Timeouts > 1
	protected := (loop.Count > 0 && victimRestarted) || crashedRepeatedly
	if !protected {
		return time.Time{}
	}

	// The time counts from the victim's placement or from the last crash, whichever came first.
	spareTime := minSpareTime << (loop.Count - 1)
	return earliest(victim.Times.Assigned, loop.LastAt).Add(spareTime)
}

// sparedFromShortTasks returns the time until which victim is protected from an array of short tasks, or the zero time
// if it isn't protected. Only a victim that has restarted since the array first preempted a run is protected.
func sparedFromShortTasks(job *model.Instance, victim *model.Run) time.Time {
	since := job.CrashLoop.PreemptingSince // zero unless job is an array that has preempted a run
	restartedSince := victim.Attempt > 1 && !victim.Times.Created.Before(since)
	if since.IsZero() || !restartedSince {
		return time.Time{}
	}
	shortestMS := job.JobArray.ShortestMS // zero if not known yet
	hasShortTasks := shortestMS != 0 && shortestMS < model.RestartCountResetAfter.Milliseconds()
	if !hasShortTasks {
		return time.Time{}
	}

	// Short tasks are common, so the time doubles with each restart of the victim rather than with each task.
	restarts := min(victim.Attempt-1, maxCountedCrashes)
	spareTime := minSpareTime << (restarts - 1)

	// restarts also includes those from before the array started preempting. To keep them from inflating the time, cap
	// it by how long the array had been preempting when the victim restarted.
	preemptingFor := victim.Times.Created.Sub(since)
	spareTime = min(spareTime, minSpareTime+preemptingFor)
	return victim.Times.Assigned.Add(spareTime)
}
