package state

import (
	"slices"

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
	n.IsCPUAuto = run.Resources.CPUMilli == 0
	n.IsMemoryAuto = run.Resources.MemoryMiB == 0
	n.Resources = GrantOn(in, node, run.Resources)
	return &n
}

// ActiveResources returns the granted resources of each active run of a node.
func ActiveResources(in memdb.Reader, node string) (all []*model.Resources) {
	for r := range runs.Scan(in, "node", node) {
		if r.Phase.IsActive() {
			all = append(all, &r.Resources)
		}
	}
	return all
}

// keptForGPUs returns the capacity of a node that belongs to its GPUs, and that no run uses.
func keptForGPUs(in memdb.Reader, node *model.Node) fit.Capacity {
	return gpuPartOf(in, node).Kept(ActiveResources(in, node.ID), freeStorage(in, node)).AtLeastZero()
}

// spareStorage returns the MiB that data may take on a node without a run: backups, and moved or restored volumes.
func spareStorage(in memdb.Reader, node *model.Node) int64 {
	return freeStorage(in, node) - gpuPartOf(in, node).MinFreeStorage(ActiveResources(in, node.ID))
}

// keptFrom returns the free capacity of a node that a run may not use, because it belongs to the GPUs. previous is the run
// whose place a restart keeps, or nil. A restart may have again what the previous run had without GPUs.
func keptFrom(in memdb.Reader, node *model.Node, granted *model.Resources, previous *model.Run) fit.Capacity {
	if granted.GPUCount > 0 {
		return fit.Capacity{}
	}

	kept := keptForGPUs(in, node)
	if previous == nil || previous.Node != node.ID || previous.Resources.GPUCount > 0 {
		return kept
	}

	ifGrown := func(kept, growth int64) int64 { return kept * min(1, growth) }
	growth := fit.CapacityOf(granted).Minus(fit.CapacityOf(&previous.Resources)).AtLeastZero()
	return fit.Capacity{
		CPUMilli:   ifGrown(kept.CPUMilli, growth.CPUMilli),
		MemoryMiB:  ifGrown(kept.MemoryMiB, growth.MemoryMiB),
		StorageMiB: ifGrown(kept.StorageMiB, growth.StorageMiB),
	}
}

// FactsFor returns the facts of a node with the most memory and storage that a run could get there.
func FactsFor(in memdb.Reader, node *model.Node, r *model.Resources) *model.NodeFacts {
	f := node.Facts
	if r.GPUCount == 0 {
		part := gpuPartOf(in, node).Total
		f.MemoryMiB = f.MemoryMiB - part.MemoryMiB
		f.StorageMiB = f.StorageMiB - part.StorageMiB
	}
	return &f
}
