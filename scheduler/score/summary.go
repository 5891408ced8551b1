package score

import (
	"math"
	"math/bits"

	"berth/gpu"
)

// summary is the part of a host's state that costs depend on. Similar hosts have equal
// summaries, so their cost is computed once. All devices count as devices of the first device's kind.
type summary struct {
	cpu, memory int64 // free
	kind        int16
	devices     int16                // usable devices
	idleDevices int16                // usable devices that no run holds
	partlyFree  [maxPartlyFree]int16 // free thousandths of partly held devices, the largest first
}

// maxPartlyFree is the number of partly held devices in a summary. The devices with the
// least left are ignored.
const maxPartlyFree = 8

// maxKinds is the number of kinds of device that are told apart: one bit of shape.kinds each.
const maxKinds = bits.UintSize

// shape is a resource request, reduced to the fields that can be compared with a summary.
type shape struct {
	cpu, memory  int64
	count, milli int16   // of GPUs; thousandths of each
	kinds        uint64  // bit mask of the accepted kinds of device
	frequency    float64 // among all recent requests, 0 to 1
}

func (p *shape) gpuMilli() float64 { return float64(p.count) * float64(p.milli) }

func (p *shape) wantsWholeGPUs() bool { return p.milli == gpu.MilliPerDevice }

func (p *shape) acceptsKind(kind int16) bool { return p.count == 0 || p.kinds>>kind&1 == 1 }

func (s *Scorer) summarize(h *Host) summary {
	out := summary{cpu: h.CPUMilli, memory: h.MemoryMiB}
	if len(h.Devices) > 0 {
		out.kind = s.kindOf(h.Devices[0].Info)
	}

	for i := range h.Devices {
		d := &h.Devices[i]
		if d.IsUsable {
			out.devices++
		}

		switch {
		case !d.HasRoom:
		case d.HeldMilli == 0:
			out.idleDevices++
		default:
			out.addPartlyFree(int16(gpu.MilliPerDevice - d.HeldMilli))
		}
	}
	return out
}

func (h *summary) fits(p *shape) bool {
	switch {
	case h.cpu < p.cpu || h.memory < p.memory || !p.acceptsKind(h.kind):
		return false
	case p.count == 0:
		return true
	case p.wantsWholeGPUs() || h.idleDevices >= p.count:
		return h.idleDevices >= p.count
	default:
		missing := p.count - h.idleDevices // so many shares must fit on partly used GPUs
		return p.count <= maxPartlyFree && h.partlyFree[missing-1] >= p.milli
	}
}

// allocate takes what a shape asks for. A GPU fraction comes from the device with the least left
// that still has enough, as the scheduler chooses it.
func (h *summary) allocate(p *shape) {
	h.cpu -= p.cpu
	h.memory -= p.memory
	if p.wantsWholeGPUs() {
		h.idleDevices -= p.count
		return
	}
	for range p.count {
		h.allocateGPUFraction(p.milli)
	}
}

func (h *summary) allocateGPUFraction(milli int16) {
	i := 0
	for i < maxPartlyFree && h.partlyFree[i] >= milli {
		i++
	}

	if i == 0 {
		if h.idleDevices > 0 { // otherwise the GPU fraction comes from a device beyond maxPartlyFree
			h.idleDevices--
			h.addPartlyFree(gpu.MilliPerDevice - milli)
		}
		return
	}

	left := h.partlyFree[i-1] - milli
	copy(h.partlyFree[i-1:], h.partlyFree[i:])
	h.partlyFree[maxPartlyFree-1] = 0
	h.addPartlyFree(left)
}

func (h *summary) addPartlyFree(free int16) {
	i := maxPartlyFree
	for i > 0 && h.partlyFree[i-1] < free {
		i--
	}
	if i < maxPartlyFree {
		copy(h.partlyFree[i+1:], h.partlyFree[i:])
		h.partlyFree[i] = free
	}
}

// freeMilli returns the free thousandths of all devices.
func (h *summary) freeMilli() int {
	sum := int(h.idleDevices) * gpu.MilliPerDevice
	for _, milli := range h.partlyFree {
		sum += int(milli)
	}
	return sum
}

// onePlace is the unit of countPlaces: room for one run.
const onePlace = 1 << 10

// countPlaces returns how many runs of a shape with several GPUs fit on the host at once, times onePlace. A host that
// lacks n free GPUs for one run counts as 1/2ⁿ of a run, so that the score rewards letting a host become empty.
func (h *summary) countPlaces(p *shape) int64 {
	if h.fits(p) {
		n := int64(h.idleDevices) * int64(gpu.MilliPerDevice/p.milli)
		if !p.wantsWholeGPUs() {
			for _, free := range h.partlyFree {
				n += int64(free / p.milli)
			}
		}

		n /= int64(p.count)
		if p.cpu > 0 {
			n = min(n, h.cpu/p.cpu)
		}
		if p.memory > 0 {
			n = min(n, h.memory/p.memory)
		}
		return n * onePlace
	}

	if h.devices < p.count || !p.acceptsKind(h.kind) {
		return 0
	}

	missing := float64(max(0, p.count-h.idleDevices))
	if h.cpu < p.cpu {
		missing = max(missing, float64(p.count)*(1-float64(h.cpu)/float64(p.cpu)))
	}
	if h.memory < p.memory {
		missing = max(missing, float64(p.count)*(1-float64(h.memory)/float64(p.memory)))
	}
	return int64(onePlace * math.Exp2(-missing))
}
