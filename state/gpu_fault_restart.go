package state

import (
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A run whose GPU has failed is restarted, and that restart doesn't count toward max_restarts.

// maxGPUFailures is how many runs of an instance in a row can be lost to a GPU failure without using up a restart.
// Beyond that, the workload may be what's causing the faults.
const maxGPUFailures = 3

// restartAfterGPUFailure restarts an instance whose run was ended by a GPU failure, and reports whether it did. If not,
// the caller applies the normal restart policy. That can happen even after a GPU failure, if the workload may be the
// cause or the next run could land on the same GPU.
func (t restarter) restartAfterGPUFailure(inst *model.Instance, ended *model.Run) bool {
	if !hasGPUFailed(t, inst, ended) || !mayRunAgain(inst, ended) {
		return false
	}

	counts := failureCounts{ended.Restarts, gpuFailuresUntil(ended, ended.Times.Ended)}
	if hasStarted(ended) {
		counts.gpuFailures++
	}

	evicted := ended.StopReason == model.ReasonGPUFailed
	node := nodes.Get(t, "id", ended.Node)
	avoidsFaultyGPU := node != nil && !node.Facts.OnFault.AcceptsFaults(ended.Spec.OnFault)
	if !evicted && (counts.gpuFailures > maxGPUFailures || !avoidsFaultyGPU) {
		return false
	}

	notBefore, when := t.delayAfterUnusableGPUs(ended)
	t.addNextRuns(inst, ended, counts, notBefore, fmt.Sprintf("restarting on another GPU%s after a GPU failure in run %d", when, ended.Attempt))
	return true
}

// gpuFailuresUntil returns how many runs in a row before this one were ended by a GPU failure. The count resets to 0 if
// this run has been up for a long time (hasRunLong) as of at.
func gpuFailuresUntil(run *model.Run, at time.Time) int {
	if hasRunLong(run, at) {
		return 0
	}
	return run.GPUFailures
}

// delayAfterUnusableGPUs backs off when an instance's runs keep ending before they start because their GPUs are
// unusable. It returns the earliest start of the next run, and a phrase such as " at 12:00" for the message. The first
// such failure causes no delay. Without the backoff, a node that accepts runs and fails them at once could cause a
// fast, endless loop of placements.
func (t restarter) delayAfterUnusableGPUs(ended *model.Run) (notBefore time.Time, text string) {
	count := 0
	for run := ended; run != nil && count < maxUnusableGPUs && hasEndedBeforeStart(run); run = runs.Get(t, "id", run.Replaces) {
		count++
	}
	if count < 2 {
		return notBefore, ""
	}

	notBefore = t.at.Add(model.RestartDelay(count - 1))
	return notBefore, " at " + words.ExactTime(notBefore)
}

// maxUnusableGPUs is the number of unusable GPUs in a row at which the delay reaches [model.MaxRestartDelay].
const maxUnusableGPUs = 8

// hasEndedBeforeStart reports whether a run ended before it started because its node or GPUs were unusable.
func hasEndedBeforeStart(run *model.Run) bool {
	return isRefusedByNode(run) || !hasStarted(run) && run.StopReason == model.ReasonGPUFailed
}

// isRefusedByNode reports whether a run was handed back before it started, because of a GPU, host or network fault or
// because it was requeued for its inputs.
func isRefusedByNode(run *model.Run) bool {
	reasons := []string{model.ReasonGPUNotReady, model.ReasonHostNotReady, model.ReasonGangUnreachable, model.ReasonNodeUnreachable}
	return !hasStarted(run) && slices.Contains(reasons, run.Reason) || wasRequeuedForInputs(run)
}

// hasGPUFailed reports whether a GPU failure ended the run or any rank of its gang. All ranks are checked because one
// GPU's failure often crashes another rank's process first.
func hasGPUFailed(in memdb.Reader, inst *model.Instance, ended *model.Run) bool {
	isProcessFailure := ended.Phase == model.PhaseFailed && model.IsProcessFailure(ended.Reason)
	return slices.ContainsFunc(gangRanks(in, inst), func(rank *model.Instance) bool {
		run := runs.Get(in, "id", rank.Run)
		return run.StopReason == model.ReasonGPUFailed || run.Phase == model.PhaseFailed && run.Reason == model.ReasonGPUFailed ||
			isProcessFailure && blamedGPUOf(in, run) != nil
	})
}

// brokenGPUOf returns the run's most seriously broken GPU, or nil if none is broken.
func brokenGPUOf(in memdb.Reader, run *model.Run) *gpu.Device {
	if faulty := faultyDevicesOf(in, run); len(faulty) > 0 && faulty[0].Problem().Severity.IsBroken() {
		return faulty[0]
	}
	return nil
}

// blamedGPUOf returns the GPU that would explain the run's failure, or nil if there is none. That's a broken GPU or, in
// a multi-GPU run, one that fails to copy data to other GPUs.
func blamedGPUOf(in memdb.Reader, run *model.Run) *gpu.Device {
	if d := brokenGPUOf(in, run); d != nil {
		return d
	}
	for _, a := range run.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil && d.Node == run.Node && len(run.Devices) > 1 && d.Reason == gpu.ReasonPeerCopiesFail {
			return d
		}
	}
	return nil
}
