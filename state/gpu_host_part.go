package state

import (
	"slices"

	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// Part of each node's CPU, memory and storage is set aside for the runs that use its GPUs, so that runs without a GPU
// can't fill the node and leave the GPUs unusable. This is called the GPU part (see fit.GPUPart). This file applies
// that rule to the nodes and runs in the state.
//
// A run's request may leave CPU and memory at 0, to be chosen automatically. Its "grant" is what it really gets on a
// given node.

// gpuPartOf returns the CPU, memory and storage that a node sets aside for runs with GPUs.
func gpuPartOf(in memdb.Reader, node *model.Node) fit.GPUPart {
	nodeDevices := slices.Collect(devices.Scan(in, "node", node.ID))
	return fit.GPUPartOf(&node.Facts, nodeDevices)
}

// GrantOn returns the resources that a run requesting r would get on a node, with CPU and memory filled in where r has
// 0. If the node is unknown, it returns r unchanged.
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
	granted := *run
	granted.IsCPUAuto = run.Resources.CPUMilli == 0
	granted.IsMemoryAuto = run.Resources.MemoryMiB == 0
	granted.Resources = GrantOn(in, node, run.Resources)
	return &granted
}

// ActiveResources returns the resources granted to each active run on a node.
func ActiveResources(in memdb.Reader, node string) (granted []*model.Resources) {
	for run := range runs.Scan(in, "node", node) {
		if run.Phase.IsActive() {
			granted = append(granted, &run.Resources)
		}
	}
	return granted
}

// keptForGPUs returns the node's unused capacity that's set aside for its GPUs.
func keptForGPUs(in memdb.Reader, node *model.Node) fit.Capacity {
	part := gpuPartOf(in, node)
	active := ActiveResources(in, node.ID)
	return part.Kept(active, freeStorage(in, node)).AtLeastZero()
}

// spareStorage returns how many MiB a node can spare for data that doesn't belong to one of its runs: backups, and
// volumes that are being moved or restored there.
func spareStorage(in memdb.Reader, node *model.Node) int64 {
	return freeStorage(in, node) - gpuPartOf(in, node).MinFreeStorage(ActiveResources(in, node.ID))
}

// keptFrom returns how much of keptForGPUs is off limits to a run with the granted resources. Nothing is off limits to
// a run with GPUs. If the run is a restart that takes over an earlier run's resources, previous is that earlier run.
// Otherwise it's nil.
func keptFrom(in memdb.Reader, node *model.Node, granted *model.Resources, previous *model.Run) fit.Capacity {
	if granted.GPUCount > 0 {
		return fit.Capacity{}
	}

	kept := keptForGPUs(in, node)
	takesOverRunWithoutGPUs := previous != nil && previous.Node == node.ID && previous.Resources.GPUCount <= 0
	if !takesOverRunWithoutGPUs {
		return kept
	}

	// A restart may keep whatever the previous run had. Only the resources that it needs more of are restricted.
	growth := fit.CapacityOf(granted).Minus(fit.CapacityOf(&previous.Resources))
	var restricted fit.Capacity
	if growth.CPUMilli > 0 {
		restricted.CPUMilli = kept.CPUMilli
	}
	if growth.MemoryMiB > 0 {
		restricted.MemoryMiB = kept.MemoryMiB
	}
	if growth.StorageMiB > 0 {
		restricted.StorageMiB = kept.StorageMiB
	}
	return restricted
}

// FactsFor returns a copy of a node's facts (its reported hardware and settings), with memory and storage reduced to
// the most that a run requesting r could get there.
func FactsFor(in memdb.Reader, node *model.Node, r *model.Resources) *model.NodeFacts {
	f := node.Facts
	if r.GPUCount == 0 {
		part := gpuPartOf(in, node).Total
		f.MemoryMiB -= part.MemoryMiB
		f.StorageMiB -= part.StorageMiB
	}
	return &f
}
