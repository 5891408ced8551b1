package state

import (
	"fmt"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// When a GPU failure ends a run (one execution of an instance), the instance is restarted. That restart doesn't count
// toward max_restarts, since the user isn't to blame. Such restarts have their own counter, Run.GPUFailures.

// maxGPUFailures is how many runs of an instance in a row can be lost to a GPU failure without using up a restart.
// Beyond that, the workload may be what's causing the faults.
const maxGPUFailures = 3

// restartAfterGPUFailure restarts an instance whose run was ended by a GPU failure, and reports whether it did. If not,
// the caller applies the normal restart policy. That policy also applies after a GPU failure if the workload may be the
// cause, or if the next run could land on the same GPU.
func (t restarter) restartAfterGPUFailure(inst *model.Instance, ended *model.Run) bool {
	if !hasGPUFailed(t, inst, ended) || !canRunAgain(inst, ended) {
		return false
	}

	// A run that never started can't have caused the fault, so it doesn't add to the count.
	counts := failureCounts{restarts: ended.Restarts, gpuFailures: gpuFailuresUntil(ended, ended.Times.Ended)}
	if hasStarted(ended) {
		counts.gpuFailures++
	}

	// A run that berth evicted (stopped in order to move it off the GPU) always restarts.
	evicted := ended.StopReason == model.ReasonGPUFailed
	node := nodes.Get(t, "id", ended.Node)
	if !evicted {
		mayBeWorkloadsFault := counts.gpuFailures > maxGPUFailures
		mayGetSameGPU := node == nil || node.Facts.OnFault.AcceptsFaults(ended.Spec.OnFault)
		if mayBeWorkloadsFault || mayGetSameGPU {
			return false
		}
	}

	notBefore, when := t.delayAfterUnusableGPUs(ended)
	message := fmt.Sprintf("restarting on another GPU%s after a GPU failure in run %d", when, ended.Attempt)
	t.addNextRuns(inst, ended, counts, notBefore, message)
	return true
}

// gpuFailuresUntil returns how many runs in a row before this one were ended by a GPU failure. It returns 0 if, by the
// given time, this run had worked long enough to break the streak (see hasRunLong).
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
	// Walk back from this run, counting how many in a row ended before they started.
	streak := 0
	run := ended
	for run != nil && streak < maxUnusableGPUs && hasEndedBeforeStart(run) {
		streak++
		run = runs.Get(t, "id", run.Replaces) // the instance's previous run
	}
	if streak <= 1 {
		return time.Time{}, ""
	}

	notBefore = t.at.Add(model.RestartDelay(streak - 1))
	return notBefore, " at " + words.ExactTime(notBefore)
}

// maxUnusableGPUs is the number of unusable GPUs in a row at which the delay reaches [model.MaxRestartDelay].
const maxUnusableGPUs = 8

// hasEndedBeforeStart reports whether a run ended before it started because its node or GPUs were unusable.
func hasEndedBeforeStart(run *model.Run) bool {
	evictedEarly := !hasStarted(run) && run.StopReason == model.ReasonGPUFailed
	return isRefusedByNode(run) || evictedEarly
}

// isRefusedByNode reports whether a run was sent back to the queue before it started, either because of a GPU, host or
// network fault, or because of its image's requirement or its inputs (the results of the jobs that it depends on).
func isRefusedByNode(run *model.Run) bool {
	switch run.Reason {
	case model.ReasonGPUNotReady, model.ReasonNodeNotReady, model.ReasonGangUnreachable, model.ReasonNodeUnreachable:
		if !hasStarted(run) {
			return true
		}
	case model.ReasonImageIncompatible:
		// The run is failed instead if the scheduler has no node for it, or can't learn what the image requires.
		return run.Phase == model.PhaseStopped && !hasStarted(run)
	}
	return wasRequeuedForInputs(run)
}

// hasGPUFailed reports whether a GPU failure ended the run or, in a gang (a job with several ranks that run together),
// the run of any rank. All ranks are checked because one GPU's failure often crashes another rank's process first.
func hasGPUFailed(in memdb.Reader, inst *model.Instance, ended *model.Run) bool {
	processFailed := ended.Phase == model.PhaseFailed && model.IsProcessFailure(ended.Reason)
	for _, rank := range gangRanks(in, inst) {
		run := runs.Get(in, "id", rank.Run)
		evicted := run.StopReason == model.ReasonGPUFailed
		failedOnGPU := run.Phase == model.PhaseFailed && run.Reason == model.ReasonGPUFailed
		if evicted || failedOnGPU {
			return true
		}
		if processFailed && blamedGPUOf(in, run) != nil {
			return true
		}
	}
	return false
}

// brokenGPUOf returns the run's most seriously broken GPU, or nil if none is broken.
func brokenGPUOf(in memdb.Reader, run *model.Run) *gpu.Device {
	faulty := faultyDevicesOf(in, run)
	if len(faulty) > 0 && faulty[0].Problem().Severity.IsBroken() {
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
	if len(run.Devices) < 2 {
		return nil
	}

	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d != nil && d.Node == run.Node && d.Reason == gpu.ReasonPeerCopiesFail {
			return d
		}
	}
	return nil
}
