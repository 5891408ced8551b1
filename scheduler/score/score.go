// Package score picks the node where a run takes the least usable capacity from future runs. Costs and prices here
// measure GPU capacity, not dollars. See docs/internals/scheduling.md.
//
// Future runs are assumed to resemble earlier ones (the "mix"). A node's "value" to them has two parts:
//   - Its "waste" lowers the value. That's the GPU capacity left unused after filling the node with simulated runs.
//   - Its "places" raise the value. A place is room for one multi-GPU run, and each size of run has its own "price".
//
// The "cost" of a run on a node is mainly how much the run lowers that value. Values are computed from a "summary" of
// the node's free CPUs, memory and GPUs, so nodes with the same summary share the result.
package score

import (
	"math"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// Nodes gives a Scorer access to a cluster's nodes, which are identified by index.
type Nodes interface {
	Len() int
	// Describe returns a node's state. ok is false if the node isn't accepting runs.
	Describe(node int) (n Node, ok bool)
	// Fits reports whether the run being placed fits on a node.
	Fits(node int) bool
	// Less breaks ties between nodes with equal costs. It reports whether a is preferred to b.
	Less(a, b int) bool
}

// Node is the state of a node that is accepting runs.
type Node struct {
	CPUMilli, MemoryMiB int64 // free capacity
	AllowsSharing       bool
	Devices             []Device
}

// Device is the state of a GPU.
type Device struct {
	Info *gpu.Device
	// IsUsable is false if the device is broken or hasn't been released yet.
	IsUsable bool
	// HasRoom is false if the device is unusable, or if a run holds its parent GPU or one of its MIG slices.
	HasRoom bool
	// HeldMilli is how many thousandths of the device runs hold.
	HeldMilli int
}

// Scorer chooses nodes. It caches costs, so use a separate one for each cluster. It isn't safe for concurrent use.
type Scorer struct {
	// Mix holds statistics about earlier requests, which predict later ones. It's nil if there are none yet.
	Mix *Mix

	groups nodeGroups // similar nodes form a group, whose cost is computed once

	// loadMix derives these fields from the mix. A shape is a request reduced to its CPUs, memory and GPUs.
	entries    []mixEntry                            // Mix.entries at the time of the last load
	shapes     []shape                               // one per entry
	smallest   shape                                 // the minimum of each amount across all shapes with GPUs
	sequences  [sequenceCount][sequenceLength]uint16 // simulated sequences of future requests, as indexes into shapes
	shapeKinds int                                   // len(kinds) at the time of the last load

	kinds   map[fit.Hardware]int16 // numbers each kind of device (a distinct fit.Hardware) seen so far
	samples []gpu.Device           // one device of each kind

	// Every placement changes the prices slightly, but refresh only recomputes them every few placements.
	priceRound      uint32            // incremented whenever the prices are recomputed
	choices         int               // calls to Prepare since then
	multiGPU        []pricedShape     // the shapes that need several GPUs
	exclusiveDemand [maxKinds]float64 // the fraction of each kind needed by runs that accept no other kind

	// These fields cache the results of shapeID, value and waste.
	shapeIDs    map[shape]uint32
	lastShapeID uint32
	values      map[summary]float64 // valid for the current priceRound
	wastes      map[summary]float64
}

// pricedShape is a shape that needs several GPUs, along with the price of a place for it.
type pricedShape struct {
	shape
	price float64 // in thousandths of a GPU, per unit that countPlaces returns (1/onePlace of a place)
}

const (
	// To estimate waste, a node is filled with sequenceCount sequences of sequenceLength simulated requests each.
	sequenceCount  = 16
	sequenceLength = 64
	// Prices are recomputed after every (number of nodes / nodesPerChoice) calls to Prepare.
	nodesPerChoice = 16
	// maxSummaries limits the size of Scorer.wastes.
	maxSummaries = 1 << 16
)

// Prepare brings the Scorer up to date with changes to the nodes. It returns false if there is nothing to score,
// because the mix is unknown or there is only one node.
func (s *Scorer) Prepare(nodes Nodes) bool {
	if s.Mix == nil || len(s.Mix.entries) == 0 || nodes.Len() < 2 {
		return false
	}

	if s.kinds == nil {
		s.kinds = map[fit.Hardware]int16{}
	}

	s.updateGroups(nodes)

	// A Mix allocates a new slice whenever its entries change, so comparing addresses detects a change.
	newMix := len(s.entries) == 0 || &s.entries[0] != &s.Mix.entries[0]
	s.choices++
	pricesAreStale := s.choices > nodes.Len()/nodesPerChoice
	if newMix || pricesAreStale {
		s.refresh(newMix)
	}
	return true
}

// refresh recomputes the prices, after reloading the mix if necessary.
func (s *Scorer) refresh(newMix bool) {
	newKinds := len(s.kinds) > s.shapeKinds // each shape records which kinds it accepts
	if newMix || newKinds || len(s.wastes) > maxSummaries {
		s.loadMix()
		s.wastes = map[summary]float64{}
	}

	s.setPrices()
	s.setExclusiveDemand()
	s.values = map[summary]float64{}
	s.choices = 0
	s.priceRound++
}

// Cheapest returns the node on which a run costs future runs the least, or -1 if it fits nowhere. Prepare must have
// returned true.
func (s *Scorer) Cheapest(nodes Nodes, r *model.Resources) int {
	wanted := s.shapeOf(r)
	id := s.shapeID(wanted)
	best := -1
	lowest := math.Inf(1)
	for _, g := range s.groups.all {
		if !g.mayFit(&wanted) {
			continue
		}
		// A node whose summary doesn't show whether the run fits, such as one with mixed GPUs, is in a group of its
		// own. Check the node itself, because a cost can only be computed for a run that fits.
		if g.uniqueNode > 0 && g.firstFitting(nodes) < 0 {
			continue
		}

		cached := g.cachedCost(id)
		if cached.round != s.priceRound {
			cached.cost = s.cost(g, &wanted)
			cached.round = s.priceRound
		}

		// Skip the search for a fitting node if none in the group could beat the best so far. If the group's first
		// node loses a tie, so do the others.
		cost := cached.cost
		if cost > lowest {
			continue
		}
		if cost == lowest && !nodes.Less(g.nodes[0], best) {
			continue
		}

		n := g.firstFitting(nodes)
		if n >= 0 && (cost < lowest || nodes.Less(n, best)) {
			best = n
			lowest = cost
		}
	}
	return best
}

// shapeID returns the number under which groups cache a shape's costs.
func (s *Scorer) shapeID(wanted shape) uint32 {
	if id, known := s.shapeIDs[wanted]; known {
		return id
	}

	if s.shapeIDs == nil || len(s.shapeIDs) > maxRequests {
		s.shapeIDs = map[shape]uint32{}
	}
	s.lastShapeID++
	s.shapeIDs[wanted] = s.lastShapeID
	return s.lastShapeID
}

// cost returns how much GPU capacity future runs lose, in thousandths, if a run is placed on one of the group's nodes.
// The run must fit there. The cost has three parts: the additional waste on the node, the price of the places lost to
// multi-GPU runs, and the demand from runs that accept only this kind of device.
func (s *Scorer) cost(g *nodeGroup, wanted *shape) float64 {
	if g.valueRound != s.priceRound {
		g.value = s.value(g.summary)
		g.valueRound = s.priceRound
	}

	after := g.summary
	after.allocate(wanted)
	return g.value - s.value(after) + s.exclusiveDemand[after.kind]*wanted.gpuMilli()
}

// value returns what a node is worth to later runs.
func (s *Scorer) value(n summary) float64 {
	if v, known := s.values[n]; known {
		return v
	}

	v := -s.waste(n)
	for i := range s.multiGPU {
		v += s.multiGPU[i].price * float64(n.countPlaces(&s.multiGPU[i].shape))
	}
	s.values[n] = v
	return v
}

// waste returns how many thousandths of a GPU go unused when later runs fill the node, averaged over all simulated
// sequences.
func (s *Scorer) waste(n summary) float64 {
	if w, known := s.wastes[n]; known {
		return w
	}

	sum := 0
	for i := range s.sequences {
		sum += s.unusedAfter(n, &s.sequences[i])
	}
	w := float64(sum) / sequenceCount
	s.wastes[n] = w
	return w
}

// unusedAfter returns how many thousandths of a GPU are still free after filling n from one sequence of requests.
func (s *Scorer) unusedAfter(n summary, sequence *[sequenceLength]uint16) int {
	for _, i := range sequence {
		outOfGPUs := n.idleDevices == 0 && n.partlyFree[0] < s.smallest.milli
		if outOfGPUs || n.cpu < s.smallest.cpu || n.memory < s.smallest.memory {
			break // no shape with GPUs fits anymore
		}
		if p := &s.shapes[i]; n.fits(p) {
			n.allocate(p)
		}
	}
	return n.freeMilli()
}

// loadMix derives the shapes and the simulated sequences from the mix.
func (s *Scorer) loadMix() {
	s.entries = s.Mix.entries
	s.shapeKinds = len(s.kinds)
	s.shapes = make([]shape, len(s.entries))
	s.smallest = shape{cpu: math.MaxInt64, memory: math.MaxInt64, milli: gpu.MilliPerDevice}
	for i := range s.entries {
		p := s.shapeOf(&s.entries[i].resources)
		p.frequency = s.entries[i].frequency
		s.shapes[i] = p
		if p.count > 0 {
			s.smallest = shape{
				cpu:    min(s.smallest.cpu, p.cpu),
				memory: min(s.smallest.memory, p.memory),
				milli:  min(s.smallest.milli, p.milli),
			}
		}
	}

	// The fractional parts of multiples of the golden ratio are spread evenly between 0 and 1. That makes each shape
	// occur as often as it does in the mix, without random numbers.
	for i := range s.sequences {
		for j := range s.sequences[i] {
			_, at := math.Modf(float64(j)*math.Phi + float64(i)/sequenceCount)
			s.sequences[i][j] = s.shapeAt(at)
		}
	}
}

// shapeAt returns the index of the shape at a point between 0 and 1, where each shape covers an interval as long as its
// frequency.
func (s *Scorer) shapeAt(at float64) uint16 {
	for i := range s.shapes {
		at -= s.shapes[i].frequency
		if at <= 0 {
			return uint16(i)
		}
	}
	return uint16(len(s.shapes) - 1)
}

// shapeOf returns the shape of a request, without a frequency.
func (s *Scorer) shapeOf(r *model.Resources) shape {
	p := shape{
		cpu:    r.CPUMilli,
		memory: r.MemoryMiB,
		count:  int16(min(r.GPUCount, math.MaxInt16)),
		milli:  int16(r.MilliPerGPU()),
	}

	if r.IsShared() {
		p.count = max(1, p.count)
	}

	for kind := range s.samples {
		if fit.CheckHardware(&s.samples[kind].Info, r) == 0 {
			p.kinds |= 1 << kind
		}
	}
	return p
}

// kindOf returns the number for a device's kind. Once maxKinds is reached, all further kinds share the last number.
func (s *Scorer) kindOf(info *gpu.Device) int16 {
	hardware := fit.HardwareOf(&info.Info)
	kind, known := s.kinds[hardware]
	if !known {
		kind = int16(min(len(s.kinds), maxKinds-1))
		s.kinds[hardware] = kind
		if len(s.samples) < maxKinds {
			s.samples = append(s.samples, *info)
		}
	}
	return kind
}
