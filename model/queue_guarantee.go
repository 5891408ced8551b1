package model

import (
	"time"

	"berth/gpu"
)

// A guarantee is the number of GPUs that a workspace is entitled to. Any GPUs that it uses beyond that are borrowed. A
// queued run that's within its workspace's guarantee preempts runs on borrowed GPUs. PreemptReason lists the other
// kinds of preemption, and docs/internals/scheduling.md has the full rules.
const (
	// PreemptWarningTime is the time between warning a run that it's being preempted and stopping it.
	PreemptWarningTime = time.Minute
	// ReasonGPUsReclaimed is the reason given when a run on borrowed GPUs is warned and then stopped.
	ReasonGPUsReclaimed = "gpus_reclaimed"
	// ReasonWaitingForBorrowedGPUs means that a pending run is waiting for the runs it has preempted to stop.
	ReasonWaitingForBorrowedGPUs = "waiting_for_borrowed_gpus"
)

// GuaranteeUsage splits the GPUs used by a workspace's active runs into guaranteed and borrowed.
type GuaranteeUsage struct {
	GuaranteedMilli int64 `json:"guaranteed_gpu_milli" doc:"guaranteed GPUs in use by active runs, in thousandths"`
	BorrowedMilli   int64 `json:"borrowed_gpu_milli" doc:"borrowed GPUs in use by active runs, in thousandths; reclaimed when another workspace needs its guaranteed GPUs"`
}

// GuaranteedMilli returns the workspace's guarantee in thousandths of a GPU. w may be nil.
func (w *Workspace) GuaranteedMilli() int64 {
	if w == nil || w.IsArchived() || w.Limits.GuaranteedGPUs == nil {
		return 0
	}
	return *w.Limits.GuaranteedGPUs * gpu.MilliPerDevice
}

// GPUMilli returns the total requested GPUs, in thousandths. A MIG slice counts as a whole GPU.
func (r *Resources) GPUMilli() int64 { return int64(r.GPUCount) * int64(r.MilliPerGPU()) }

// MustYieldGPUsTo reports whether r can be preempted to free its GPUs for the given workspace's guarantee.
func (r *Run) MustYieldGPUsTo(workspace string) bool {
	return r.Resources.GPUCount > 0 && r.yieldsToGuaranteeOf(workspace)
}

// yieldsToGuaranteeOf is like MustYieldGPUsTo, but is also true for runs without GPUs. Those runs are preempted only
// when a cluster-wide limit has been reached.
func (r *Run) yieldsToGuaranteeOf(workspace string) bool {
	return r.Workspace != workspace && r.isStoppableBy(workspace)
}

// CanStopAll reports whether a queued run with these resources is allowed to preempt all of the given runs (victims) on
// one node. The run is allowed one victim for each GPU that it needs. A victim that uses a fraction of a GPU counts as
// that fraction, so a run that needs one GPU can stop four victims that use 25% each.
func (r *Resources) CanStopAll(victims []*Run) bool {
	var sum, largest int64
	for _, v := range victims {
		milli := int64(v.Resources.MilliPerGPU())
		sum += milli
		largest = max(largest, milli)
	}

	// Each victim must be needed: without the largest one, the rest have to fall short of the request. With it, the
	// total can exceed the request.
	return sum-largest < r.GPUMilli()
}
