package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
)

// Runs can share a GPU, each with a fraction of its memory. The other runs on the same GPU are a run's neighbors.
// Exceeding a GPU memory limit is called overuse (see model/gpu_memory_limit.go). A run that does so is warned, and is
// stopped once its total time over the limit reaches model.MaxOveruseTime.
//
// During overuse, the node reports every measurement. The stop is always triggered by such a report rather than by a
// timer, so a run is never stopped while its usage is unknown.

// neighborFailureTime is how long after a report of overuse a neighbor's failure is still blamed on that overuse. A
// process takes some time to exit, and its node takes some time to report that.
const neighborFailureTime = 2 * time.Minute

// applyGPUMemory applies a node's measurement of a run's GPU memory usage.
func (t runRules) applyGPUMemory(node string, report *model.RunGPUMemory) {
	// Ignore a report about another placement of the run, or about a GPU that the run doesn't hold.
	run := runs.Get(t, "id", report.Run)
	if run == nil || run.Node != node || run.Epoch != report.Epoch || len(run.Devices) == 0 {
		return
	}

	d := devices.Get(t, "id", run.Devices[0].UUID)
	isRun := func(h gpu.Holder) bool { return h.Run == run.ID }
	if d == nil || d.Node != node || !slices.ContainsFunc(d.Holders, isRun) {
		return
	}

	// The fraction is the share of the GPU's memory that was allocated to the run.
	overFraction := run.Devices[0].IsExceededBy(report.UsedMiB, &d.Info)
	t.devices.setOverFraction(d, run.ID, overFraction)
	if overFraction {
		t.markNeighbors(d, run.ID)
	}

	if isActiveAndNotStopping(run) {
		name := instances.Get(t, "id", run.Instance).JobName()
		warning := report.Check(name, run.Resources.MemoryMiB, run.Devices[0], &d.Info)
		t.countOveruse(run, warning, report.OveruseMS)
	}
}

// countOveruse adds up the time that a run has spent over its limit, and updates the run's warning. warning is nil if
// the run is now within its limits. countedByNodeMS is the node's own total of that time. When the allowed time is used
// up, the instance is stopped without a restart, because the next run would use just as much memory.
func (t runRules) countOveruse(run *model.Run, warning *model.Warning, countedByNodeMS int64) {
	oldWarning := run.Warnings.ForOveruse()

	updated := *run
	wasOverLimit := oldWarning != nil
	updated.Overuse = run.Overuse.Advance(wasOverLimit, t.at)

	// The node keeps its own total. Use whichever is higher.
	countedByNodeMS = min(countedByNodeMS, model.MaxOveruseTime.Milliseconds())
	updated.Overuse.TotalMS = max(updated.Overuse.TotalMS, countedByNodeMS)

	if warning == nil {
		if wasOverLimit {
			t.withdrawWarning(&updated, oldWarning.Reason, "GPU memory usage is back within the limit")
		}
		return
	}

	stillOverSameLimit := wasOverLimit && oldWarning.Reason == warning.Reason
	if stillOverSameLimit {
		t.put(&updated) // the warning still applies, so only store the time
	} else {
		// The run has just gone over a limit, or is now over a different one.
		replaced := cmp.Or(oldWarning, warning)
		updated.Warnings = updated.Warnings.Without(replaced.Reason)
		warning.EndsAt = t.at.Add(updated.Overuse.Left())
		t.warn(&updated, *warning)
	}

	if updated.Overuse.Left() == 0 {
		t.instances.stop(instances.Get(t, "id", updated.Instance), warning.Reason, warning.Message)
	}
}

// followOveruseStop handles a report that a node has stopped a run for overuse on its own. It stops the instance too,
// so that the run isn't restarted. It returns the run's current row.
func (t runRules) followOveruseStop(run *model.Run, r *model.RunReport) *model.Run {
	if !model.IsOveruse(r.Reason) || !run.Phase.IsActive() || run.StopReason != "" {
		return run
	}
	t.instances.stop(instances.Get(t, "id", run.Instance), r.Reason, r.Message)
	return runs.Get(t, "id", run.ID)
}

// setOverFraction records whether a run is using more than its fraction of a device. The run must hold the device. No
// new runs are placed on a device while one of its runs is over its fraction.
func (t deviceRules) setOverFraction(d *gpu.Device, run string, over bool) {
	i := slices.IndexFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run })
	if d.Holders[i].IsOverFraction == over {
		return
	}

	updated := *d
	updated.Holders = slices.Clone(d.Holders)
	updated.Holders[i].IsOverFraction = over
	t.put(&updated)
}

// markNeighbors records in each of the device's other runs that overuser, a run ID, is taking some of their GPU memory.
// blameNeighbor uses that record to explain a failure that follows.
func (t runRules) markNeighbors(d *gpu.Device, overuser string) {
	for _, h := range d.Holders {
		run := runs.Get(t, "id", h.Run)
		if run != nil && run.ID != overuser && run.Phase.IsActive() {
			neighbor := *run
			neighbor.GPUMemoryTakenAt = t.at
			t.put(&neighbor)
		}
	}
}

// blameNeighbor returns the message for a failure that another run may have caused by taking GPU memory. It returns ""
// if the failure has another cause, or if the run was over its own fraction too.
func blameNeighbor(run *model.Run, r *model.RunReport, at time.Time) string {
	if at.Sub(run.GPUMemoryTakenAt) > neighborFailureTime {
		return ""
	}
	if !model.IsProcessFailure(r.Reason) || r.OOM {
		return ""
	}
	if run.Warnings.Of(model.ReasonOverGPUFraction) != nil {
		return ""
	}
	return fmt.Sprintf("another run on the same GPU exceeded its GPU memory limit: %s", r.Message)
}

// restartNeighbor restarts an instance whose run failed with model.ReasonGPUMemoryTaken, and reports whether it did.
// If not, the caller applies the normal restart policy. A job is always requeued. Any other instance restarts if it
// would also restart after losing its node. The restart doesn't count toward max_restarts.
func (t restarter) restartNeighbor(inst *model.Instance, ended *model.Run) bool {
	canRestart := inst.Kind == model.KindJob || inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost)
	if ended.Reason != model.ReasonGPUMemoryTaken || !canRestart {
		return false
	}

	counts := failureCounts{restarts: ended.Restarts, gpuFailures: gpuFailuresUntil(ended, ended.Times.Ended)}
	message := fmt.Sprintf("restarting (doesn't count toward the restart limit) after run %d failed: %s",
		ended.Attempt, ended.Message)
	t.addNextRuns(inst, ended, counts, time.Time{}, message)
	return true
}
