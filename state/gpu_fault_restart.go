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

// Runs whose GPU has failed start again, and this restart doesn't count for max_restarts.

// maxGPUFailures is how many runs of an instance in a row may end because of a GPU without using up a restart. After
// that the program may be the cause of the faults.
const maxGPUFailures = 3

// restartAfterGPUFailure starts an instance again whose run has ended because a GPU failed. If it returns false, the
// caller applies the normal restart policy. That also happens after a GPU failure, if the program of the run may be the
// cause, or if the next run may start on the same GPU.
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

// gpuFailuresUntil returns how many runs in a row before this run have ended because a GPU failed. The count is 0 if
// this run has run long (hasRunLong) by the time "at".
func gpuFailuresUntil(run *model.Run, at time.Time) int {
	if hasRunLong(run, at) {
		return 0
	}
	return run.GPUFailures
}

// delayAfterUnusableGPUs returns when the next run may start, and the time as text, if the latest runs of an instance
// have ended before their start because of their GPUs. The first such end causes no delay. Without the later delays, a
// node that accepts runs and fails them at once could cause a fast, endless loop of placements.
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

// maxUnusableGPUs is the number of unusable GPUs in a row after which the delay has reached [model.MaxRestartDelay].
const maxUnusableGPUs = 8

// hasEndedBeforeStart reports whether a run has ended before its start because its place couldn't be used.
func hasEndedBeforeStart(run *model.Run) bool {
	return isRefusedByNode(run) || !hasStarted(run) && run.StopReason == model.ReasonGPUFailed
}

// isRefusedByNode reports whether the node of a run has given the run back before its start, because of a fault of a
// GPU, the host or the network.
func isRefusedByNode(run *model.Run) bool {
	reasons := []string{model.ReasonGPUNotReady, model.ReasonHostNotReady, model.ReasonGangUnreachable, model.ReasonNodeUnreachable}
	return !hasStarted(run) && slices.Contains(reasons, run.Reason) || wasRequeuedForInputs(run)
}

// hasGPUFailed reports whether a run, or a rank of its gang, has ended because a GPU failed. The failure of one GPU
// often ends the process of another rank first.
func hasGPUFailed(in memdb.Reader, inst *model.Instance, ended *model.Run) bool {
	isProcessFailure := ended.Phase == model.PhaseFailed && model.IsProcessFailure(ended.Reason)
	return slices.ContainsFunc(gangRanks(in, inst), func(rank *model.Instance) bool {
		run := runs.Get(in, "id", rank.Run)
		return run.StopReason == model.ReasonGPUFailed || run.Phase == model.PhaseFailed && run.Reason == model.ReasonGPUFailed ||
			isProcessFailure && blamedGPUOf(in, run) != nil
	})
}

// brokenGPUOf returns the broken GPU of a run with the most serious fault; nil: no GPU of the run is broken.
func brokenGPUOf(in memdb.Reader, run *model.Run) *gpu.Device {
	if faulty := faultyDevicesOf(in, run); len(faulty) > 0 && faulty[0].Problem().Severity.IsBroken() {
		return faulty[0]
	}
	return nil
}

// blamedGPUOf returns the GPU that explains a failure of a run: a broken GPU, or for a run with several GPUs, a GPU
// whose copies to other GPUs fail; nil: there is none.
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
