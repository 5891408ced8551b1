package scheduler

import (
	"cmp"

	"berth/model"
	"berth/state/fit"
)

// A part of each host belongs to its GPUs (fit.GPUPart). So the size of a run can depend on the host, and runs without GPUs
// can use only "the rest": the capacity beside this part.

// grant returns the resources that the run gets on a host whose GPUs have the given part.
func (d *demand) grant(part fit.GPUPart) *model.Resources {
	r := &d.request.Resources
	if d.sizeFixed {
		return r
	}

	if d.lastGrant == nil || part != d.lastPart { // most hosts are equal
		ranks := 1 + d.request.addedRanks
		sum := *r
		each := part.Grant(model.Resources{
			GPUCount:    r.GPUCount / ranks,
			GPUFraction: r.GPUFraction,
			GPUType:     r.GPUType,
		})

		sum.CPUMilli = cmp.Or(r.CPUMilli, int64(ranks)*each.CPUMilli)
		sum.MemoryMiB = cmp.Or(r.MemoryMiB, int64(ranks)*each.MemoryMiB)
		d.lastPart = part
		d.lastGrant = &sum
	}
	return d.lastGrant
}

// needsOn returns the cores, the memory and the storage that the run gets on a host.
func (d *demand) needsOn(h *host) fit.Capacity { return fit.CapacityOf(d.grant(h.node.GPUPart)) }

// ofGPUPart returns how much of the run's needs its GPUs bring on a host.
func (d *demand) ofGPUPart(h *host) fit.Capacity {
	return h.node.GPUPart.UsedBy(d.grant(h.node.GPUPart))
}

// withholdsFrom reports whether the run may not use a part of the host, because the part belongs to the GPUs.
func (h *host) withholdsFrom(d *demand) bool { return d.count == 0 && h.node.GPUPart.GPUs > 0 }

// freeFor returns the free capacity that the run may use.
func (h *host) freeFor(d *demand) fit.Capacity {
	switch {
	case h.withholdsFrom(d):
		return h.free.Plus(h.heldBack).Min(h.freeRest)
	case h.restReserved:
		return h.free.Min(h.freeRest.AtLeastZero().Plus(d.ofGPUPart(h)))
	}
	return h.free
}

// totalFor returns the capacity that the run could use on the idle host.
func (h *host) totalFor(d *demand) fit.Capacity {
	if h.withholdsFrom(d) {
		return h.node.Total.Minus(h.node.GPUPart.Total)
	}
	return h.node.Total
}

// take subtracts an amount from the free capacity. ofGPUPart is how much of the amount the GPUs of the run bring.
func (h *host) take(amount, ofGPUPart fit.Capacity) {
	h.free, h.freeRest = h.free.Minus(amount), h.freeRest.Minus(amount).Plus(ofGPUPart)
}

// holdBack keeps capacity free for a waiting run. spare is what other runs may still use.
func (h *host) holdBack(e *earliestStart, spare fit.Capacity) {
	if e.usesRestOnly { // a run without GPUs keeps nothing from the GPUs while it waits either
		h.take(h.free.Min(h.freeRest).Minus(spare.AtLeastZero()).AtLeastZero(), fit.Capacity{})
		h.restReserved = true
		return
	}
	h.heldBack = h.free.Minus(spare).AtLeastZero()
	h.free, h.freeRest = h.free.Minus(h.heldBack), h.freeRest.Minus(e.needsOfRest)
}
