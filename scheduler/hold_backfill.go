package scheduler

import "slices"

// A reserved place keeps part of a node free for a waiting run. Backfill lets another run use those resources in the
// meantime, provided that the other run has a time limit. The scheduler lifts the reserved place so that the resources
// look free, places the run as usual, and then imposes the place again so that they look taken.

// lift takes the reserved places for which isLifted returns true off their nodes, and returns them.
func (r *round) lift(isLifted func(*reservedPlace) bool) (lifted []*reservedPlace) {
	r.reservedPlaces = slices.DeleteFunc(r.reservedPlaces, func(res *reservedPlace) bool {
		if !isLifted(res) {
			return false
		}

		r.nodes[res.nodeIndex] = res.unreserved.clone()
		r.markChanged(&r.nodes[res.nodeIndex])
		lifted = append(lifted, res)
		return true
	})
	return lifted
}

// impose puts new or lifted reserved places on their nodes. A node has at most one reserved place.
func (r *round) impose(all ...*reservedPlace) {
	for _, res := range all {
		n := &r.nodes[res.nodeIndex]
		if r.reservedPlaceOn(n) != nil {
			continue
		}

		res.unreserved = n.clone()
		r.reservedPlaces = append(r.reservedPlaces, res)
		r.applyReservedPlace(res)
	}
}

// liftForBackfill lifts the reserved places that a run with a time limit may use: those whose waiting run starts after
// the limit expires, or at an unknown time.
//
// Nothing is lifted for a preemptible run whose priority is below r.blockedPriority, the highest priority among the
// runs that only a reserved place keeps waiting. Such a waiting run would preempt this one as soon as the place moved
// to another node.
func (r *round) liftForBackfill(request *Request) (lifted []*reservedPlace) {
	if run := r.runOf(request); run != nil && run.Preemptible && run.Priority < r.blockedPriority {
		return nil
	}
	return r.lift(func(res *reservedPlace) bool { return request.endsBefore(res.earliest.start, r.now) })
}

// backfill tries to place a run on the reserved places that it may use. ok is false if it fits on none of them. A run
// that fits can still be told to wait, in which case ok is true and decision.Reason says why.
func (r *round) backfill(d *demand) (decision Decision, ok bool) {
	lifted := r.liftForBackfill(d.request)
	if lifted == nil {
		return Decision{}, false
	}
	defer r.impose(lifted...)

	decision, ok = r.placeOnFree(d)
	decision.IsBackfill = ok && decision.Reason == nil
	return decision, ok
}
