package score

import "math"

// A shape is a kind of request that future runs are expected to make, such as two GPUs of a certain type. Its frequency
// says how common it is. A place is enough capacity on a node for one run of a given shape. Its price is a score, not
// money: it says how much losing the place would hurt future runs.
//
// The weights come from experiments (scheduler/experiments.md).
const (
	scarcity    = 10_000 // weight of prices relative to unused GPU capacity (Scorer.waste)
	steepness   = 1.25   // exponent that controls how fast a price rises as places become scarce
	priceOffset = 0.1    // keeps a price finite when there are no places
)

// setPrices computes a price for each shape that needs several GPUs. The fewer places the cluster has for a shape, the
// higher the price.
func (s *Scorer) setPrices() {
	s.multiGPU = s.multiGPU[:0]
	for i := range s.shapes {
		p := &s.shapes[i]
		if p.count < 2 {
			continue
		}

		places := int64(0)
		for _, g := range s.groups.all {
			places += int64(len(g.nodes)) * g.countPlaces(p)
		}

		// places is a fixed-point number in which onePlace stands for 1.
		supply := math.Pow(float64(places)/onePlace+priceOffset, steepness)
		price := scarcity * p.frequency * p.gpuMilli() / onePlace / supply
		s.multiGPU = append(s.multiGPU, pricedShape{*p, price})
	}
}

// setExclusiveDemand computes, for each kind of device, the fraction that will be needed by runs that accept only some
// kinds. It assumes that demand fills the whole cluster. For example, if H100s are half of the devices and runs that
// insist on them are a quarter of the demand, the fraction for H100s is 0.5.
func (s *Scorer) setExclusiveDemand() {
	var devices [maxKinds]float64 // the number of devices of each kind
	allDevices := 0.0
	for _, g := range s.groups.all {
		n := float64(len(g.nodes) * int(g.devices))
		devices[g.kind] += n
		allDevices += n
	}

	// Add up the exclusive demand on one device of each kind.
	s.exclusiveDemand = [maxKinds]float64{}
	allDemand := 0.0
	for i := range s.shapes {
		if p := &s.shapes[i]; p.count > 0 {
			allDemand += p.frequency * p.gpuMilli()
			s.addExclusiveDemand(p, &devices, allDevices)
		}
	}

	// Divide it by the average demand on one device, which is allDemand/allDevices.
	for kind := range s.exclusiveDemand {
		if allDemand > 0 {
			s.exclusiveDemand[kind] = min(1, s.exclusiveDemand[kind]*allDevices/allDemand)
		}
	}
}

// addExclusiveDemand spreads shape p's demand evenly over the devices that it accepts. A shape that accepts all
// devices, or none, has no exclusive demand.
func (s *Scorer) addExclusiveDemand(p *shape, devices *[maxKinds]float64, allDevices float64) {
	accepted := 0.0
	for kind, n := range devices {
		if p.acceptsKind(int16(kind)) {
			accepted += n
		}
	}

	if accepted == 0 || accepted == allDevices {
		return
	}

	for kind := range devices {
		if p.acceptsKind(int16(kind)) {
			s.exclusiveDemand[kind] += p.frequency * p.gpuMilli() / accepted
		}
	}
}
