package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/state/fit"
)

// This file finds when a waiting run could start on a busy node. It removes the node's runs one at a time from a copy
// of the node until the waiting run fits. The scheduler uses the result to keep resources free for the waiting run, and
// to list the runs in its way (its blockers).
//
// A node's CPUs, memory and storage are divided into the GPU part, which is set aside for GPU runs, and "the rest".

// earliestStart describes the earliest start of a run on a node.
type earliestStart struct {
	// start is the time by which the run is sure to fit, or zero if that's unknown.
	start time.Time
	// reserved holds the indexes of the devices to keep free for the run.
	reserved []int
	// expected holds the indexes of the devices that the run will probably get. It equals reserved if start is known.
	expected []int

	// needs is what the run needs on this node.
	needs fit.Capacity
	// needsOfRest is how much of needs comes out of the rest rather than the GPU part.
	needsOfRest fit.Capacity
	// free is the part of the run's needs that is free now.
	free freeResources
	// freeOrLent is free plus the GPUs that were freed for the run and then lent to runs with a time limit (backfill).
	freeOrLent freeResources
	// remaining is the capacity that will still be free once the run has started.
	remaining fit.Capacity
	// usesRestOnly is true for a CPU-only run on a node that has a GPU part. remaining then excludes the GPU part.
	usesRestOnly bool

	// blockers are the runs that must finish on their own first.
	blockers []*allocation
}

// freeResources is how much of what a run needs is free on a node.
type freeResources struct{ devices, cpu, memory int64 }

func (f freeResources) compare(o freeResources) int {
	return cmp.Or(cmp.Compare(f.devices, o.devices), cmp.Compare(f.cpu, o.cpu), cmp.Compare(f.memory, o.memory))
}

// isBetterThan reports whether e is a better choice than other. It prefers the earlier known start, and then the node
// that already has more free.
//
// The choice is stable: only backfill can take the GPUs that are kept free for the run, and those GPUs still count as
// free here. A later round therefore picks the same node or a better one, and the run eventually starts.
func (e *earliestStart) isBetterThan(other *earliestStart) bool {
	known := !e.start.IsZero()
	otherKnown := !other.start.IsZero()
	if known != otherKnown {
		return known
	}
	return cmp.Or(e.start.Compare(other.start), other.freeOrLent.compare(e.freeOrLent)) < 0
}

// releaseForecast lists a node's runs in the order in which they're expected to finish. It's valid until the node
// changes, and for no longer than maxForecastAge, because the order depends on the time.
type releaseForecast struct {
	at          time.Time
	allocations []allocation

	// starts caches earliest starts by Request.fitKey. A nil value means that the run will never fit.
	starts map[Request]*earliestStart
}

const (
	maxForecastAge  = 10 * time.Second
	maxCachedStarts = 64 // a forecast that has cached more starts than this is discarded
)

// forecastOf returns the forecast for node n, and caches it in n.forecast.
func (r *round) forecastOf(n *nodeState) *releaseForecast {
	if f := n.forecast; f != nil && len(f.starts) <= maxCachedStarts && r.now.Sub(f.at).Abs() < maxForecastAge {
		return f
	}

	allocations := r.allocationsOn(n)

	// A place that is kept for an instance to restart in counts like a run.
	for _, k := range r.keptPlaces {
		if k.nodeIndex == n.index {
			allocations = append(allocations, k.allocation)
		}
	}

	// Add the runs that this round has just placed. Otherwise the forecast would never free their resources, so a large
	// run would get no reserved place and later runs would overtake it.
	for _, d := range r.started[n.info.ID] {
		if run := r.view.Run(d.Run); run != nil {
			allocations = append(allocations, newAllocation(r.view, n, run, d.Devices, r.now, d.Delay))
		}
	}

	// The runs that are most worth waiting for come first (see neededWait). Ties go to the earliest known end.
	slices.SortStableFunc(allocations, func(a, b allocation) int {
		return cmp.Or(
			cmp.Compare(a.neededWait(r.now), b.neededWait(r.now)),
			trueFirst(a.hasEnd(), b.hasEnd()),
			a.endsBy.Compare(b.endsBy),
		)
	})

	n.forecast = &releaseForecast{at: r.now, allocations: allocations, starts: map[Request]*earliestStart{}}
	return n.forecast
}

// isBlockedByRunsOnly reports whether the run would fit on the node if no other runs were there. It ignores GPU faults,
// GPU drains, imported images and reservations.
func (n *nodeState) isBlockedByRunsOnly(d *demand) bool {
	c := d.candidateOn(n)
	return canEverFit(c) && schedulableFilter.passes(c) && shareFilter.passes(c)
}

// earliestStartOn returns the run's earliest start on node n if other runs are left to finish on their own. It returns
// nil if the run will never fit. Results are cached.
func (r *round) earliestStartOn(n *nodeState, d *demand) *earliestStart {
	r.forecastOf(n) // sets n.forecast
	key := d.request.fitKey()
	e, known := n.forecast.starts[key]
	if !known {
		e = n.findEarliestStart(d)
		n.forecast.starts[key] = e
	}
	return e
}

// findEarliestStart simulates the node's runs finishing one at a time until the new run fits. It returns nil if the run
// never fits. n.forecast must be set.
func (n *nodeState) findEarliestStart(d *demand) *earliestStart {
	later := n.afterHealthChecks()
	if d.fitsOn(&later) { // the run is only waiting for a GPU health check or for runs that must start with it
		e := n.newEarliestStart(&later, d)
		e.start = time.Unix(0, 0) // a known start that sorts before all others
		return e
	}

	var ended []*allocation
	for i := range n.forecast.allocations {
		a := &n.forecast.allocations[i]
		later.release(a)
		ended = append(ended, a)
		later.calendar.start = a.endsBy // check GPU reservations against the time when the run would start
		if !d.fitsOn(&later) {
			continue
		}

		// The run fits now that the runs in ended are gone.
		start := lastEnd(ended) // zero if one of them has no known end
		blockers := findNeededBlockers(later.clone(), d, ended)
		e := n.newEarliestStart(&later, d)
		if start.IsZero() {
			// The runs may finish in another order, so the devices that were just chosen are only a guess.
			e = n.startAtUnknownTime(d, e.expected)
		}

		e.start = start
		e.blockers = blockers
		return e
	}
	return nil
}

// findNeededBlockers returns the runs in ended that really must finish for the waiting run to fit. later is the node
// with all of them removed. Each run is put back in turn, and is needed if the waiting run then no longer fits.
func findNeededBlockers(later nodeState, d *demand, ended []*allocation) (needed []*allocation) {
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

// startAtUnknownTime returns the earliest start for a run when it's unknown which devices will free up first. It
// reserves the devices that are free now. It also reserves any of the expected devices that are partly free, because
// runs with GPU fractions would otherwise keep refilling them.
func (n *nodeState) startAtUnknownTime(d *demand, expected []int) *earliestStart {
	current := n.clone()
	e := n.newEarliestStart(&current, d)
	e.expected = expected
	for _, i := range expected {
		if len(e.reserved) < d.count && n.isPartlyFree(i) && !slices.Contains(e.reserved, i) {
			e.reserved = append(e.reserved, i)
		}
	}
	return e
}

// newEarliestStart chooses the run's devices on later, a copy of n in a future state, and allocates the run on that
// copy. The caller sets the start time.
func (n *nodeState) newEarliestStart(later *nodeState, d *demand) *earliestStart {
	e := &earliestStart{
		needs:       d.needsOn(n),
		needsOfRest: d.needsOn(n).Minus(d.fromGPUPart(n)),
		free:        d.freeResourcesOn(n),
	}

	e.freeOrLent = e.free
	for _, a := range n.forecast.allocations {
		if a.run.IsBackfill {
			e.freeOrLent.devices = min(int64(d.count), e.freeOrLent.devices+int64(len(a.devices)))
		}
	}

	// Reserve all the devices that are free by then, or choose among them if there are more than the run needs.
	c := d.candidateOn(later)
	e.reserved = slices.Clone(c.freeDevices)
	if len(c.freeDevices) > d.count {
		e.reserved = chooseDevices(c)
	}
	e.expected = e.reserved

	later.allocate(d, e.reserved)
	e.remaining = later.freeFor(d)
	e.usesRestOnly = n.withholdsFrom(d)
	return e
}

// freeResourcesOn returns how much of what the run needs is free on node n.
func (d *demand) freeResourcesOn(n *nodeState) freeResources {
	needs := d.needsOn(n)
	free := n.freeFor(d)
	freeDevices := len(d.candidateOn(n).freeDevices)
	return freeResources{
		devices: int64(min(d.count, freeDevices)),
		cpu:     min(needs.CPUMilli, free.CPUMilli),
		memory:  min(needs.MemoryMiB, free.MemoryMiB),
	}
}
