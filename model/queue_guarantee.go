package model

import (
	"time"

	"berth/gpu"
)

// A guarantee is a number of GPUs that a workspace owns (docs/internals/scheduling.md). GPUs that runs have beyond the guarantee
// of their workspace are borrowed. A waiting run within a guarantee reclaims borrowed GPUs: the runs that have these GPUs get a
// warning, and are stopped PreemptWarningTime later. See Ground for the other cases in which runs make room.
const (
	PreemptWarningTime = time.Minute
	// ReasonGPUsReclaimed is the reason of the warning and of the stop of a run on borrowed GPUs.
	ReasonGPUsReclaimed = "gpus_reclaimed"
	// ReasonWaitingForBorrowedGPUs is the reason of a pending run that reclaims GPUs.
	ReasonWaitingForBorrowedGPUs = "waiting_for_borrowed_gpus"
)

// GuaranteeUsage says how many GPUs of a workspace's active runs are guaranteed, and how many are borrowed.
type GuaranteeUsage struct {
	GuaranteedMilli int64 `json:"guaranteed_gpu_milli" doc:"guaranteed GPUs in use by active runs, in thousandths"`
	BorrowedMilli   int64 `json:"borrowed_gpu_milli" doc:"borrowed GPUs in use by active runs, in thousandths; reclaimed when another workspace needs its guaranteed GPUs"`
}

// GuaranteedMilli returns the guarantee of a workspace in thousandths of a GPU. w may be nil.
func (w *Workspace) GuaranteedMilli() int64 {
	if w == nil || w.IsArchived() || w.Limits.GuaranteedGPUs == nil {
		return 0
	}
	return *w.Limits.GuaranteedGPUs * gpu.MilliPerDevice
}

// GPUMilli returns the thousandths of all GPUs of a run. A MIG slice counts as a whole GPU.
func (r *Resources) GPUMilli() int64 { return int64(r.GPUCount) * int64(r.MilliPerGPU()) }

// MustYieldGPUsTo reports whether a run within the guarantee of a workspace may stop this run to get its GPUs.
func (r *Run) MustYieldGPUsTo(workspace string) bool {
	return r.Resources.GPUCount > 0 && r.yieldsToGuaranteeOf(workspace)
}

// yieldsToGuaranteeOf also covers runs without GPUs, which only give way under a cluster limit.
func (r *Run) yieldsToGuaranteeOf(workspace string) bool {
	return r.Workspace != workspace && r.isStoppableBy(workspace)
}

// MayStopAll reports whether a run with these resources may stop all these runs (victims) on its node. It may stop at
// most one victim for each GPU that it needs. A victim with a part of a GPU counts as that part: a run that needs one GPU
// may stop four victims with 25 % each.
func (r *Resources) MayStopAll(victims []*Run) bool {
	var sum, largest int64
	for _, v := range victims {
		milli := int64(v.Resources.MilliPerGPU())
		sum = sum + milli
		largest = max(largest, milli)
	}
	return sum-largest < r.GPUMilli()
}
