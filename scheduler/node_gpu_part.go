package scheduler

import (
	"cmp"

	"berth/model"
	"berth/state/fit"
)

// Part of each node's CPUs, memory and storage is set aside for runs that use its GPUs. That's the "GPU part"
// (fit.GPUPart), and the remaining capacity is "the rest". A run's default size depends on the node's GPU part, and
// CPU-only runs can only use the rest.
//
// A nodeState tracks two amounts: free covers the whole node, and freeRest covers only the rest. Suppose that a node
// has 64 CPUs, of which 12 come with each of its 4 GPUs. On the idle node, free is 64 and freeRest is 16. A run with
// 1 GPU and 14 CPUs takes 12 from the GPU part and 2 from the rest, which leaves free at 50 and freeRest at 14.

// grant returns the resources that the run receives on a node with the given GPU part. If the request doesn't specify
// CPUs or memory, grant fills in the node's defaults.
func (d *demand) grant(part fit.GPUPart) *model.Resources {
	r := &d.request.Resources
	if d.sizeFixed {
		return r
	}
	if d.lastGrant != nil && part == d.lastPart { // most nodes are identical
		return d.lastGrant
	}

	// A request may cover several ranks of a gang, which are runs that start together. The defaults apply to each rank.
	ranks := 1 + d.request.addedRanks
	perRank := part.Grant(model.Resources{
		GPUCount:    r.GPUCount / ranks,
		GPUFraction: r.GPUFraction,
		GPUType:     r.GPUType,
	})

	sum := *r
	sum.CPUMilli = cmp.Or(r.CPUMilli, int64(ranks)*perRank.CPUMilli)
	sum.MemoryMiB = cmp.Or(r.MemoryMiB, int64(ranks)*perRank.MemoryMiB)

	d.lastPart = part
	d.lastGrant = &sum
	return d.lastGrant
}

// needsOn returns the CPUs, memory and storage that the run gets on node n.
func (d *demand) needsOn(n *nodeState) fit.Capacity { return fit.CapacityOf(d.grant(n.info.GPUPart)) }

// fromGPUPart returns how much of the run's needs comes out of node n's GPU part.
func (d *demand) fromGPUPart(n *nodeState) fit.Capacity {
	return n.info.GPUPart.UsedBy(d.grant(n.info.GPUPart))
}

// withholdsFrom reports whether the node has a GPU part that is off limits to the run because it uses no GPUs.
func (n *nodeState) withholdsFrom(d *demand) bool { return d.count == 0 && n.info.GPUPart.GPUs > 0 }

// freeFor returns the free capacity that the run may use.
func (n *nodeState) freeFor(d *demand) fit.Capacity {
	if n.withholdsFrom(d) {
		// holdBack has already taken a waiting GPU run's share of the rest out of freeRest. That's the only share that
		// matters to a CPU-only run, so ignore what it took out of free.
		freeBeforeHold := n.free.Plus(n.heldBack)
		return freeBeforeHold.Min(n.freeRest)
	}

	if n.restReserved {
		// A CPU-only run is waiting, so this run may only use its share of the GPU part and what remains of the rest.
		allowed := n.freeRest.AtLeastZero().Plus(d.fromGPUPart(n))
		return n.free.Min(allowed)
	}
	return n.free
}

// totalFor returns the capacity that the run could use on the idle node.
func (n *nodeState) totalFor(d *demand) fit.Capacity {
	if n.withholdsFrom(d) {
		return n.info.Total.Minus(n.info.GPUPart.Total)
	}
	return n.info.Total
}

// take subtracts amount from the free capacity. fromGPUPart is how much of it comes out of the GPU part.
func (n *nodeState) take(amount, fromGPUPart fit.Capacity) {
	n.free = n.free.Minus(amount)
	n.freeRest = n.freeRest.Minus(amount).Plus(fromGPUPart)
}

// holdBack keeps capacity free for a waiting run, by hiding it from freeFor. e describes the run's future start on
// this node. spare is what other runs may still use.
func (n *nodeState) holdBack(e *earliestStart, spare fit.Capacity) {
	if e.usesRestOnly {
		// A CPU-only run never takes anything from the GPU part, not even while it's waiting.
		usable := n.free.Min(n.freeRest)
		held := usable.Minus(spare.AtLeastZero()).AtLeastZero()
		n.take(held, fit.Capacity{})
		n.restReserved = true
		return
	}

	// Any other run holds back all the free capacity that isn't spare, and claims what it will need from the rest.
	n.heldBack = n.free.Minus(spare).AtLeastZero()
	n.free = n.free.Minus(n.heldBack)
	n.freeRest = n.freeRest.Minus(e.needsOfRest)
}
