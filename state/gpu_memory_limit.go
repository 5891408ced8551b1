package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
)

// While a run is over a limit on GPU memory (see model/gpu_memory_limit.go), its node reports each measurement. Only a report
// stops the run, and never a Tick, so an unknown amount stops nothing. The other runs on the same GPU are its neighbours.

// neighbourFailureTime is how long after a report of overuse the failure of a neighbour counts as its result. A program
// needs some time to end, and its node to report the end.
const neighbourFailureTime = 2 * time.Minute

// applyGPUMemory applies a node's measurement of a run.
func (t runRules) applyGPUMemory(node string, r *model.RunGPUMemory) {
	run := runs.Get(t, "id", r.Run)
	if run == nil || run.Node != node || run.Epoch != r.Epoch || len(run.Devices) == 0 {
		return
	}

	d := devices.Get(t, "id", run.Devices[0].UUID)
	if d == nil || d.Node != node || !slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run.ID }) {
		return
	}

	overFraction := run.Devices[0].IsExceededBy(r.UsedMiB, &d.Info)
	t.devices.setOverFraction(d, run.ID, overFraction)
	if overFraction {
		t.markNeighbours(d, run.ID)
	}

	if isActiveAndNotStopping(run) {
		name := instances.Get(t, "id", run.Instance).JobName()
		t.countOveruse(run, r.Check(name, run.Resources.MemoryMiB, run.Devices[0], &d.Info), r.OveruseMS)
	}
}

// countOveruse updates a run's warning to w (nil: within its limits), and stops its instance when the time is used up. No
// restart follows, because the next run would use as much memory.
func (t runRules) countOveruse(run *model.Run, w *model.Warning, countedByNodeMS int64) {
	n, old := *run, run.Warnings.OfOveruse()
	n.Overuse = run.Overuse.Advance(old != nil, t.at)
	n.Overuse.TotalMS = max(n.Overuse.TotalMS, min(countedByNodeMS, model.MaxOveruseTime.Milliseconds()))
	switch {
	case w == nil && old == nil:
	case w == nil:
		t.withdrawWarning(&n, old.Reason, "GPU memory usage is back within the limit")
	case old != nil && old.Reason == w.Reason:
		t.put(&n)
	default:
		n.Warnings, w.EndsAt = n.Warnings.Without(cmp.Or(old, w).Reason), t.at.Add(n.Overuse.Left())
		t.warn(&n, *w)
	}

	if w != nil && n.Overuse.Left() == 0 {
		t.instances.stop(instances.Get(t, "id", n.Instance), w.Reason, w.Message)
	}
}

// followOveruseStop stops the instance of a run that its node has already stopped for overuse, and returns the current run.
func (t runRules) followOveruseStop(run *model.Run, r *model.RunReport) *model.Run {
	if !model.IsOveruse(r.Reason) || !run.Phase.IsActive() || run.StopReason != "" {
		return run
	}
	t.instances.stop(instances.Get(t, "id", run.Instance), r.Reason, r.Message)
	return runs.Get(t, "id", run.ID)
}

// setOverFraction notes on a device whether a holder is above its fraction. Meanwhile the device gets no new runs.
func (t deviceRules) setOverFraction(d *gpu.Device, run string, isOver bool) {
	if i := slices.IndexFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run }); d.Holders[i].IsOverFraction != isOver {
		n := *d
		n.Holders = slices.Clone(d.Holders)
		n.Holders[i].IsOverFraction = isOver
		t.put(&n)
	}
}

// markNeighbours notes on the other runs of a device that a run is above its fraction now.
func (t runRules) markNeighbours(d *gpu.Device, overuser string) {
	for _, h := range d.Holders {
		if run := runs.Get(t, "id", h.Run); run != nil && run.ID != overuser && run.Phase.IsActive() {
			n := *run
			n.GPUMemoryTakenAt = t.at
			t.put(&n)
		}
	}
}

// blameNeighbour returns the message for a failure that another run may have caused by taking GPU memory; empty: the
// failure has another cause, or the run was above its own share too.
func blameNeighbour(run *model.Run, r *model.RunReport, at time.Time) string {
	if at.Sub(run.GPUMemoryTakenAt) > neighbourFailureTime || !model.IsProcessFailure(r.Reason) || r.OOM ||
		run.Warnings.Of(model.ReasonOverGPUFraction) != nil {
		return ""
	}
	return fmt.Sprintf("another run on the same GPU exceeded its GPU memory limit: %s", r.Message)
}

// restartNeighbour starts an instance again whose run has failed with model.ReasonGPUMemoryTaken. The restart doesn't
// count for max_restarts. Jobs always go back to the queue, and other instances if they would after the loss of their
// node. If the result is false, the caller applies the normal restart policy.
func (t restarter) restartNeighbour(inst *model.Instance, ended *model.Run) bool {
	mayRestart := inst.Kind == model.KindJob || inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost)
	if ended.Reason != model.ReasonGPUMemoryTaken || !mayRestart {
		return false
	}
	t.addNextRuns(inst, ended, failureCounts{ended.Restarts, gpuFailuresUntil(ended, ended.Times.Ended)}, time.Time{},
		fmt.Sprintf("restarting (doesn't count toward the restart limit) after run %d failed: %s", ended.Attempt, ended.Message))
	return true
}
