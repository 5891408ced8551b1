package scheduler

import "slices"

// A reserved place keeps resources of a node free for a waiting run. Usually the place blocks all later runs of the
// round (one pass over the queue). An "own place" blocks only the runs of the same user: the round applies (imposes) it
// before it places such a run, and removes (lifts) it afterwards.

// markOwnPlace marks new reserved places as own places if the waiting run waits for a run of the same user. Otherwise a
// user could start one small run, queue a large run behind it, and so keep the rest of the node idle. When the user's
// runs have ended, the place blocks everybody.
//
// goesFirst reports whether the waiting run comes before runs without a reserved place. Of the users with own places,
// only the first user in the queue goes first. A run that replaces an equal run never goes first: a series of equal jobs
// would pass its GPUs on from job to job.
//
// But a run that already goes first keeps that right. Going first gets it a better place, so if that place took the right
// away again, runs would swap places in each round, and each swap is a log entry.
func (r *round) markOwnPlace(user string, reservedPlaces ...*reservedPlace) (goesFirst bool) {
	isOwnRun := func(a *allocation) bool { return a.run.User == user && !isEnding(a.run) }
	waitsForOwnRun := func(res *reservedPlace) bool { return slices.ContainsFunc(res.earliest.blockers, isOwnRun) }
	if len(r.ownPlaces) >= maxOwnPlaces || !slices.ContainsFunc(reservedPlaces, waitsForOwnRun) {
		return true
	}

	for _, res := range reservedPlaces {
		res.isOwn = true
	}

	if _, known := r.ownPlaces[user]; !known {
		r.ownPlaces[user] = nil // imposeOwnPlaces stores the places when it lifts them
	}
	if reservedPlaces[0].request.HasReservedPlace {
		return true
	}
	return len(r.ownPlaces) == 1 && !reservedPlaces[0].replacesEqualRun()
}

// ignorePreemptibleOnOwnPlace returns a run's earliest start on a node without the runs that have started on its own place
// and that it can preempt. e is the start with them, which is the result if there are none.
//
// An own place lets other users' runs in. If a preemptible one made the place move to another node, the user's next small
// run would preempt it, the place would move back, and all this would repeat for each GPU that gets free.
func (r *round) ignorePreemptibleOnOwnPlace(n *nodeState, d *demand, e *earliestStart) *earliestStart {
	request := d.request
	isOwn := func(a *allocation) bool { return a.run.User == request.User && !isEnding(a.run) }
	canPreempt := func(a *allocation) bool {
		startedLater := !request.WaitsSince.IsZero() && !a.run.Times.Assigned.Before(request.WaitsSince)
		return startedLater && a.run.IsPreemptibleBy(request.Workspace, request.Priority)
	}
	if !slices.ContainsFunc(e.blockers, isOwn) || !slices.ContainsFunc(e.blockers, canPreempt) {
		return e
	}

	rest := n.clone()
	var remaining []allocation
	for _, a := range r.forecastOf(n).allocations {
		if canPreempt(&a) {
			rest.release(&a)
		} else {
			remaining = append(remaining, a)
		}
	}
	rest.forecast = &releaseForecast{allocations: remaining}

	// If no other run is in the way, something has kept the run from preempting them, so it has to wait for them.
	without := rest.findEarliestStart(d)
	if without == nil || len(without.blockers) == 0 {
		return e
	}

	without.free = e.free
	return without
}

// maxOwnPlaces is the number of users for whom a round keeps own places (see markOwnPlace). Each user costs a search on
// all nodes.
const maxOwnPlaces = 32

// replacesEqualRun reports whether the waiting run needs only the end of one run with the same number of GPUs. Such a
// run gets all its GPUs at once, so smaller runs can't take the GPUs one by one.
func (res *reservedPlace) replacesEqualRun() bool {
	blockers, milli := res.earliest.blockers, res.request.Resources.GPUMilli()
	return !res.isGang && milli > 0 && len(blockers) == 1 && blockers[0].run.Resources.GPUMilli() == milli
}

// imposeOwnPlaces makes the own places of a user hold until the returned function is called.
func (r *round) imposeOwnPlaces(user string) (lift func()) {
	r.impose(r.ownPlaces[user]...)
	return func() {
		if own := r.lift(func(res *reservedPlace) bool { return res.isOwn }); own != nil {
			r.ownPlaces[user] = own
		}
	}
}

// refusalKey returns the key of a request in the caches of refusals. Requests with equal keys fit on the same nodes.
func (r *round) refusalKey(request *Request) Request {
	key := request.fitKey()
	if _, hasOwnPlace := r.ownPlaces[request.User]; hasOwnPlace {
		key.User = request.User
	}
	return key
}
