package score

import (
	"math"
	"math/bits"

	"berth/gpu"
)

// summary is the part of a node's state that costs depend on. Similar nodes have equal summaries, so their cost is only
// computed once. All devices are assumed to be of the same kind as the first. Runs can share a GPU, by each taking a
// fraction of it that is measured in thousandths ("milli").
type summary struct {
	cpu, memory int64 // free capacity
	kind        int16
	devices     int16                // number of usable devices
	idleDevices int16                // number of usable devices that no run holds
	partlyFree  [maxPartlyFree]int16 // free thousandths of each partly used device, largest first
}

// maxPartlyFree is how many partly used devices a summary tracks. Those with the least left are ignored.
const maxPartlyFree = 8

// maxKinds is how many kinds of device can be told apart. Each takes one bit in shape.kinds.
const maxKinds = bits.UintSize

// shape is a resource request, reduced to the fields that can be compared with a summary.
type shape struct {
	cpu, memory  int64
	count, milli int16   // number of GPUs, and thousandths of each
	kinds        uint64  // bit mask of the accepted kinds of device
	frequency    float64 // fraction of all recent requests, from 0 to 1
}

func (p *shape) gpuMilli() float64 { return float64(p.count) * float64(p.milli) }

func (p *shape) wantsWholeGPUs() bool { return p.milli == gpu.MilliPerDevice }

func (p *shape) acceptsKind(kind int16) bool { return p.count == 0 || (p.kinds>>kind)&1 == 1 }

func (s *Scorer) summarize(n *Node) summary {
	out := summary{cpu: n.CPUMilli, memory: n.MemoryMiB}
	if len(n.Devices) > 0 {
		out.kind = s.kindOf(n.Devices[0].Info)
	}

	for i := range n.Devices {
		d := &n.Devices[i]
		if d.IsUsable {
			out.devices++
		}

		if !d.HasRoom {
			continue
		}
		if d.HeldMilli == 0 {
			out.idleDevices++
		} else {
			out.addPartlyFree(int16(gpu.MilliPerDevice - d.HeldMilli))
		}
	}
	return out
}

func (n *summary) fits(p *shape) bool {
	if n.cpu < p.cpu || n.memory < p.memory || !p.acceptsKind(n.kind) {
		return false
	}
	if p.count == 0 || n.idleDevices >= p.count {
		return true
	}
	if p.wantsWholeGPUs() {
		return false
	}

	// The fractions that don't get an idle GPU must fit on partly used ones, one on each. partlyFree is sorted, so it's
	// enough to check the last of the devices that they would use.
	missing := p.count - n.idleDevices
	return p.count <= maxPartlyFree && n.partlyFree[missing-1] >= p.milli
}

// allocate subtracts what shape p asks for.
func (n *summary) allocate(p *shape) {
	n.cpu -= p.cpu
	n.memory -= p.memory
	if p.wantsWholeGPUs() {
		n.idleDevices -= p.count
		return
	}
	for range p.count {
		n.allocateGPUFraction(p.milli)
	}
}

// allocateGPUFraction takes a fraction from the fullest device that still has enough left, as the scheduler would.
func (n *summary) allocateGPUFraction(milli int16) {
	// partlyFree is sorted, so its first i devices are the ones with enough left.
	i := 0
	for i < maxPartlyFree && n.partlyFree[i] >= milli {
		i++
	}

	if i == 0 {
		if n.idleDevices > 0 { // otherwise, the fraction comes from a device that the summary doesn't track
			n.idleDevices--
			n.addPartlyFree(gpu.MilliPerDevice - milli)
		}
		return
	}

	// Remove the device, and then insert what is left of it at the right position.
	left := n.partlyFree[i-1] - milli
	copy(n.partlyFree[i-1:], n.partlyFree[i:])
	n.partlyFree[maxPartlyFree-1] = 0
	n.addPartlyFree(left)
}

// addPartlyFree inserts a device into partlyFree, keeping it sorted. On overflow, the smallest entry is dropped.
func (n *summary) addPartlyFree(free int16) {
	i := maxPartlyFree
	for i > 0 && n.partlyFree[i-1] < free {
		i--
	}
	if i < maxPartlyFree {
		copy(n.partlyFree[i+1:], n.partlyFree[i:])
		n.partlyFree[i] = free
	}
}

// freeMilli returns the free thousandths summed over all devices.
func (n *summary) freeMilli() int {
	sum := int(n.idleDevices) * gpu.MilliPerDevice
	for _, milli := range n.partlyFree {
		sum += int(milli)
	}
	return sum
}

// onePlace is the value that countPlaces returns for exactly one run.
const onePlace = 1 << 10

// countPlaces returns how many runs of a multi-GPU shape fit on the node at once, multiplied by onePlace. If none fits,
// it returns a fraction of onePlace.
func (n *summary) countPlaces(p *shape) int64 {
	if !n.fits(p) {
		return n.partialPlace(p)
	}

	// A share is p.milli thousandths of one GPU, and each run needs p.count shares.
	gpuShares := int64(n.idleDevices) * int64(gpu.MilliPerDevice/p.milli)
	if !p.wantsWholeGPUs() {
		for _, free := range n.partlyFree {
			gpuShares += int64(free / p.milli)
		}
	}

	runs := gpuShares / int64(p.count)
	if p.cpu > 0 {
		runs = min(runs, n.cpu/p.cpu)
	}
	if p.memory > 0 {
		runs = min(runs, n.memory/p.memory)
	}
	return runs * onePlace
}

// partialPlace is countPlaces for a shape that doesn't fit now. A node that is k GPUs short of fitting one run counts
// as 1/2^k of a run, so that the score rewards letting a node empty out.
func (n *summary) partialPlace(p *shape) int64 {
	if n.devices < p.count || !p.acceptsKind(n.kind) {
		return 0 // the run wouldn't fit even if the node were empty
	}

	// Being short of some fraction of the CPUs or memory counts like being short of that fraction of the GPUs.
	missing := float64(max(0, p.count-n.idleDevices))
	if n.cpu < p.cpu {
		short := 1 - float64(n.cpu)/float64(p.cpu)
		missing = max(missing, float64(p.count)*short)
	}
	if n.memory < p.memory {
		short := 1 - float64(n.memory)/float64(p.memory)
		missing = max(missing, float64(p.count)*short)
	}
	return int64(onePlace * math.Exp2(-missing))
}
