package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/state/fit"
)

// When could a waiting run start on a busy node? The search ends the node's runs one after another, on a copy of the
// node, until the waiting run fits. The scheduler uses the result to keep resources free for the waiting run (a reserved
// place), and to list the runs that it waits for.

// earliestStart describes the earliest start of a run on a node.
type earliestStart struct {
	start        time.Time     // by this time the run fits at the latest; zero: unknown
	reserved     []int         // indexes of the devices to hold back
	expected     []int         // indexes of the devices that the run will probably get; the same as reserved if start is known
	needs        fit.Capacity  // of the run on this node
	needsOfRest  fit.Capacity  // the part of needs that the GPUs of the run don't bring
	free         freeResources // what the run needs and the node has free now
	attained     freeResources // free, and the GPUs that runs have only because the place was reserved (backfill)
	remaining    fit.Capacity  // free capacity of the node beside the run, once the run has started
	usesRestOnly bool          // the run has no GPUs, so remaining is only what is left of node.freeRest
	blockers     []*allocation // runs that must end by themselves first
}

// freeResources is the part of a run's needs that a node has free.
type freeResources struct{ devices, cpu, memory int64 }

func (f freeResources) compare(o freeResources) int {
	return cmp.Or(cmp.Compare(f.devices, o.devices), cmp.Compare(f.cpu, o.cpu), cmp.Compare(f.memory, o.memory))
}

// isBetterThan prefers the earlier known start, then the node that has more free
// already. Only backfill takes the free GPUs of a reserved node, and these still count. So a later round (a pass over the queue) chooses the
// same node again, or a better node, and the run starts in the end.
func (e *earliestStart) isBetterThan(other *earliestStart) bool {
	if known := !e.start.IsZero(); known != !other.start.IsZero() {
		return known
	}
	return cmp.Or(e.start.Compare(other.start), other.attained.compare(e.attained)) < 0
}

// releaseForecast has the runs of a node in the order in which they are expected to end. The forecast is valid until
// the node changes, and at most for maxForecastAge, because the order depends on the time.
type releaseForecast struct {
	at          time.Time
	allocations []allocation
	starts      map[Request]*earliestStart // cache by Request.fitKey; nil value: the run never fits
}

const (
	maxForecastAge  = 10 * time.Second
	maxCachedStarts = 64 // size at which the cache of a node is cleared
)

// forecastOf returns the forecast of a node, and stores it in h.forecast.
func (r *round) forecastOf(n *nodeState) *releaseForecast {
	if f := n.forecast; f != nil && len(f.starts) <= maxCachedStarts && r.now.Sub(f.at).Abs() < maxForecastAge {
		return f
	}

	allocations := r.allocationsOn(n)

	// Resources that are kept for the restart of an ended run count as used.
	for _, k := range r.keptPlaces {
		if k.nodeIndex == n.index {
			allocations = append(allocations, k.allocation)
		}
	}

	// Add the runs that this round has just placed. Otherwise their resources would never get free in the forecast: a
	// large run would get no reserved place, and later runs would overtake it.
	for _, d := range r.started[n.info.ID] {
		if run := r.view.Run(d.Run); run != nil {
			allocations = append(allocations, newAllocation(r.view, n, run, d.Devices, r.now, d.Delay))
		}
	}

	slices.SortStableFunc(allocations, func(a, b allocation) int {
		return cmp.Or(cmp.Compare(a.neededWait(r.now), b.neededWait(r.now)), cmp.Compare(boolToInt(b.hasEnd()), boolToInt(a.hasEnd())), a.endsBy.Compare(b.endsBy))
	})

	n.forecast = &releaseForecast{r.now, allocations, map[Request]*earliestStart{}}
	return n.forecast
}

// isBlockedByRunsOnly reports whether a run would fit on the node if no other run were there.
// It ignores faults and drains of GPUs, imported images and reservations.
func (n *nodeState) isBlockedByRunsOnly(d *demand) bool {
	c := d.candidateOn(n)
	return canEverFit(c) && schedulableFilter.passes(c) && shareFilter.passes(c)
}

// earliestStartOn returns the earliest start after other runs have ended by themselves;
// nil: there is none.
func (r *round) earliestStartOn(n *nodeState, d *demand) *earliestStart {
	r.forecastOf(n)
	key := d.request.fitKey()
	e, known := n.forecast.starts[key]
	if !known {
		e = n.findEarliestStart(d)
		n.forecast.starts[key] = e
	}
	return e
}

// findEarliestStart simulates the ends of the node's runs, one after another, until the new run fits; nil: it never
// fits.
func (n *nodeState) findEarliestStart(d *demand) *earliestStart {
	later := n.afterTests()
	if d.fitsOn(&later) { // the run waits only for a test of a GPU, or for the other ranks of its gang
		e := n.newEarliestStart(&later, d)
		e.start = time.Unix(0, 0) // a known start, before all others
		return e
	}

	var ended []*allocation
	for i := range n.forecast.allocations {
		a := &n.forecast.allocations[i]
		later.release(a)
		ended = append(ended, a)
		later.calendar.start = a.endsBy
		if !d.fitsOn(&later) {
			continue
		}

		start := lastEnd(ended)
		blockers := neededEnds(later.clone(), d, ended)
		e := n.newEarliestStart(&later, d)
		if start.IsZero() {
			e = n.startAtUnknownTime(d, e.expected)
		}

		e.start = start
		e.blockers = blockers
		return e
	}
	return nil
}

// neededEnds returns the ended runs whose resources a waiting run needs. later is the node after the ends.
func neededEnds(later nodeState, d *demand, ended []*allocation) (needed []*allocation) {
	for _, a := range slices.Backward(ended) {
		later.occupy(a)
		if !d.fitsOn(&later) {
			later.release(a)
			needed = append(needed, a)
		}
	}
	slices.Reverse(needed)
	return needed
}

// startAtUnknownTime holds back the devices that are free now, because it is unknown which devices get free. The
// expected devices that are partly free are held back too: otherwise runs that need a fraction of a GPU would fill these
// devices again and again.
func (n *nodeState) startAtUnknownTime(d *demand, expected []int) *earliestStart {
	present := n.clone()
	e := n.newEarliestStart(&present, d)
	e.expected = expected
	for _, i := range expected {
		if len(e.reserved) < d.count && n.hasRoom(i, 1) && !slices.Contains(e.reserved, i) {
			e.reserved = append(e.reserved, i)
		}
	}
	return e
}

// newEarliestStart chooses the devices of a run on later, a copy of h in a future state, and allocates the run on this
// copy. The caller sets the start time.
func (n *nodeState) newEarliestStart(later *nodeState, d *demand) *earliestStart {
	e := &earliestStart{
		needs:       d.needsOn(n),
		needsOfRest: d.needsOn(n).Minus(d.ofGPUPart(n)),
		free:        d.freeResourcesOn(n),
	}

	e.attained = e.free
	for _, a := range n.forecast.allocations {
		if a.run.IsBackfill {
			e.attained.devices = min(int64(d.count), e.attained.devices+int64(len(a.devices)))
		}
	}

	c := d.candidateOn(later)
	e.reserved = slices.Clone(c.freeDevices)
	if len(c.freeDevices) > d.count {
		e.reserved = chooseDevices(c)
	}

	e.expected = e.reserved
	later.allocate(d, e.reserved)
	e.remaining, e.usesRestOnly = later.freeFor(d), n.withholdsFrom(d)
	return e
}

func (d *demand) freeResourcesOn(n *nodeState) freeResources {
	r := d.needsOn(n)
	free := n.freeFor(d)
	return freeResources{int64(min(d.count, len(d.candidateOn(n).freeDevices))), min(r.CPUMilli, free.CPUMilli), min(r.MemoryMiB, free.MemoryMiB)}
}
