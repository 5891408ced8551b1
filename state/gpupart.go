package state

import (
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A part of each host belongs to its GPUs (fit.GPUPart). This file applies that rule to the nodes and runs of the state.

func gpuPartOf(in memdb.Reader, node *model.Node) fit.GPUPart {
	return fit.GPUPartOf(&node.Facts, slices.Collect(devices.Scan(in, "node", node.ID)))
}

// GrantOn returns the resources that a run would get on a node; r itself if the node is unknown.
func GrantOn(in memdb.Reader, node string, r model.Resources) model.Resources {
	if r.CPUMilli != 0 && r.MemoryMiB != 0 {
		return r
	}
	if n := nodes.Get(in, "id", node); n != nil {
		return gpuPartOf(in, n).Grant(r)
	}
	return r
}

// withGrantOn returns a copy of a pending run with the resources that the run would get on a node.
func withGrantOn(in memdb.Reader, node string, run *model.Run) *model.Run {
	n := *run
	n.IsCPUAuto, n.IsMemoryAuto = run.Resources.CPUMilli == 0, run.Resources.MemoryMiB == 0
	n.Resources = GrantOn(in, node, run.Resources)
	return &n
}

// UsedOfGPUPart returns what the active runs of a node use of the part that belongs to the GPUs.
func UsedOfGPUPart(in memdb.Reader, node string, part fit.GPUPart) (used fit.Capacity) {
	for r := range runs.Scan(in, "node", node) {
		if r.Phase.IsActive() {
			used = used.Plus(part.UsedBy(&r.Resources))
		}
	}
	return used
}

// keptForGPUs returns the capacity of a node that belongs to its GPUs, and that no run uses.
func keptForGPUs(in memdb.Reader, node *model.Node) fit.Capacity {
	part := gpuPartOf(in, node)
	return part.Total.Minus(UsedOfGPUPart(in, node.ID, part)).AtLeastZero()
}

// mayUseGPUPart reports whether a pending run may use capacity that is kept for GPUs. A run without GPUs may only if it takes
// nothing new: it adopts a container, which gives it an Epoch, or it restarts in its place.
func mayUseGPUPart(in memdb.Reader, run *model.Run, node string) bool {
	if run.Resources.GPUCount > 0 || run.Epoch != (gpu.Epoch{}) {
		return true
	}
	previous := runs.Get(in, "id", instances.Get(in, "id", run.Instance).KeptPlace)
	return previous != nil && previous.Node == node && previous.Resources.GPUCount == 0 && run.Resources.IsWithin(&previous.Resources)
}
