package scheduler

import "slices"

// A reserved place keeps resources of a node free for a waiting run. Backfill lets another run use these resources
// meanwhile, if that run has a time limit. The round (one pass over the queue) lifts the reserved place (the resources
// look free again), places the run as usual, and imposes the reserved place again (the resources look taken).

// lift takes the reserved places for which isLifted is true off their nodes, and returns these places.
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

// liftForBackfill lifts the reserved places that a run with a time limit may use: places whose waiting run starts after
// the end of the limit, or at an unknown time. A preemptible run gets no place from which a higher priority is kept: that
// run would preempt it as soon as the reserved place moves.
func (r *round) liftForBackfill(request *Request) (lifted []*reservedPlace) {
	if run := r.runOf(request); run != nil && run.Preemptible && run.Priority < r.keptOffPriority {
		return nil
	}
	return r.lift(func(res *reservedPlace) bool { return request.endsBefore(res.earliest.start, r.now) })
}

// backfill places a run on the reserved places that the run may use. ok is false if the run fits on none of them.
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
