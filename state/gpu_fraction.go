package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// While a run uses more GPU memory than its fraction, its node reports each measurement. Only such a report stops the run,
// and never a Tick, so an unreachable node or an unknown amount stops nothing. The other runs on the same GPU are its
// neighbours.

const (
	// maxOveruseStep is the most time that one report adds to the overuse of a run. Nothing is known of a longer gap.
	maxOveruseStep = 30 * time.Second
	// neighbourFailureTime is how long after a report of overuse the failure of a neighbour counts as its result. A
	// program needs some time to end, and its node to report the end.
	neighbourFailureTime = 2 * time.Minute
)

// applyGPUMemory applies a node's measurement of a run with a GPU fraction.
func (t runRules) applyGPUMemory(node string, r *model.RunGPUMemory) {
	run := runs.Get(t, "id", r.Run)
	if run == nil || run.Node != node || run.Epoch != r.Epoch || len(run.Devices) != 1 {
		return
	}
	d := devices.Get(t, "id", run.Devices[0].UUID)
	if d == nil || d.Node != node || !slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run.ID }) {
		return
	}
	isOver, isWarned := run.Devices[0].IsExceededBy(r.UsedMiB, &d.Info), run.Warnings.Of(model.ReasonOverGPUFraction) != nil
	t.devices.setOverFraction(d, run.ID, isOver)
	if isOver {
		t.markNeighbours(d, run.ID)
	}
	if !isActiveAndNotStopping(run) || !isOver && !isWarned {
		return
	}
	n := *run
	n.Overuse = overuseAt(run, t.at)
	if !isOver {
		t.withdrawWarning(&n, model.ReasonOverGPUFraction, "GPU memory usage is back within the limit")
		return
	}
	t.enforceFraction(&n, describeOveruse(t, run, d, r.UsedMiB))
}

// overuseAt returns the overuse of a run at the time of a new report.
func overuseAt(run *model.Run, at time.Time) model.Overuse {
	o, elapsed := model.Overuse{TotalMS: run.Overuse.TotalMS, ReportedAt: at}, max(0, at.Sub(run.Overuse.ReportedAt))
	switch {
	case run.Warnings.Of(model.ReasonOverGPUFraction) != nil:
		o.TotalMS += min(elapsed, maxOveruseStep).Milliseconds()
	case elapsed >= model.OveruseResetTime:
		o.TotalMS = 0
	}
	return o
}

// enforceFraction writes a run that is above its fraction, warns its owner, and stops its instance when the time is used up. No
// restart follows, because the next run would use as much memory.
func (t runRules) enforceFraction(n *model.Run, text message.Text) {
	left := max(0, model.MaxOveruseTime-time.Duration(n.Overuse.TotalMS)*time.Millisecond)
	if n.Warnings.Of(model.ReasonOverGPUFraction) == nil {
		t.warn(n, model.Warning{Reason: model.ReasonOverGPUFraction, EndsAt: t.at.Add(left), Text: text})
	} else {
		t.put(n)
	}
	if left == 0 {
		t.instances.stop(instances.Get(t, "id", n.Instance), model.ReasonOverGPUFraction, text.Message)
	}
}

// describeOveruse returns the numbers and the remedies for a run that is above its fraction.
func describeOveruse(in memdb.Reader, run *model.Run, d *gpu.Device, usedMiB int64) message.Text {
	fraction, name := run.Devices[0], instances.Get(in, "id", cmp.Or(run.Array, run.Instance)).Name
	used, allowed := words.Sizes(usedMiB, fraction.FractionMiB(&d.Info))
	return message.New("using %s of GPU memory, but a %s GPU fraction allows only %s", used, words.Percent(int64(fraction.Milli)), allowed).
		Advise("Request a larger fraction (`berth set %s --gpu-fraction %d%%`)", name, min(100, (usedMiB*100+d.MemoryMiB-1)/d.MemoryMiB)).
		Advise("Or cap memory use with torch.cuda.set_per_process_memory_fraction(%s) for PyTorch, "+
			"XLA_PYTHON_CLIENT_MEM_FRACTION=%[1]s for JAX, TF_FORCE_GPU_ALLOW_GROWTH=true for TensorFlow", words.Milli(int64(fraction.Milli)))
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
