package score

import "math"

// A place is room on a node for one run of a shape (a kind of request). The price of a place is a score, not money: it
// says how bad the loss of the place is for future runs. The weights come from experiments (scheduler/experiments.md).
const (
	scarcity    = 10_000 // weight of the prices relative to unused GPU capacity (Scorer.waste)
	steepness   = 1.25   // exponent with which a price rises as places get rare
	priceOffset = 0.1    // keeps a price finite when there is no place
)

// setPrices computes a price for each shape that needs several GPUs. The price of a place
// rises as the cluster has fewer places.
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

		// places is a fixed-point number, in which onePlace stands for 1.
		price := scarcity * p.frequency * p.gpuMilli() / onePlace / math.Pow(float64(places)/onePlace+priceOffset, steepness)
		s.multiGPU = append(s.multiGPU, pricedShape{*p, price})
	}
}

// setExclusiveDemand computes which fraction of each kind of device will be needed by runs that
// accept no other kind.
func (s *Scorer) setExclusiveDemand() {
	var devices [maxKinds]float64
	allDevices := 0.0
	allDemand := 0.0
	for _, g := range s.groups.all {
		n := float64(len(g.nodes) * int(g.devices))
		devices[g.kind] += n
		allDevices += n
	}

	s.exclusiveDemand = [maxKinds]float64{}
	for i := range s.shapes {
		if p := &s.shapes[i]; p.count > 0 {
			allDemand += p.frequency * p.gpuMilli()
			s.addExclusiveDemand(p, &devices, allDevices)
		}
	}

	for kind := range s.exclusiveDemand {
		if allDemand > 0 {
			s.exclusiveDemand[kind] = min(1, s.exclusiveDemand[kind]*allDevices/allDemand)
		}
	}
}

// addExclusiveDemand distributes the demand of a shape over the kinds that the shape accepts.
// Shapes that accept all devices, or none, have no exclusive demand.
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
