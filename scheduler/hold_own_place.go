package scheduler

import "slices"

// A reserved place keeps part of a node free for a waiting run until the runs in its way (its blockers) have finished.
// It normally keeps out all runs that are further back in the queue. That's unfair if a user waits for their own run:
// they could start one small run, queue a large run behind it, and keep the rest of the node idle. Such a place is
// therefore an "own place", which only keeps out that user's other runs. Once the user's blockers have finished, the
// run gets an ordinary reserved place.
//
// The scheduler imposes a user's own places (puts them into effect) just before it places one of that user's runs, and
// lifts them afterward. In between, they're stored in round.ownPlaces.

// maxOwnPlaces limits the number of users for whom a round keeps own places. Each user costs a search of every node.
const maxOwnPlaces = 32

// markOwnPlace takes the new reserved places of one of user's runs or gangs. If that user also owns one of the
// blockers, it marks them all as own places.
//
// goesFirst reports whether the waiting run moves ahead of the runs that have no reserved place. Later rounds see the
// answer as Request.HasReservedPlace.
func (r *round) markOwnPlace(user string, reservedPlaces ...*reservedPlace) (goesFirst bool) {
	isOwnRun := func(a *allocation) bool { return a.run.User == user && !isEnding(a.run) }
	waitsForOwnRun := func(res *reservedPlace) bool { return slices.ContainsFunc(res.earliest.blockers, isOwnRun) }
	if len(r.ownPlaces) >= maxOwnPlaces || !slices.ContainsFunc(reservedPlaces, waitsForOwnRun) {
		return true // the places stay ordinary, and a run with an ordinary place always goes first
	}

	for _, res := range reservedPlaces {
		res.isOwn = true
	}

	if _, known := r.ownPlaces[user]; !known {
		r.ownPlaces[user] = nil // just count the user for now; imposeOwnPlaces stores the places when it lifts them
	}

	// A run that already goes first keeps doing so. Going first can earn a run a better place. If the better place then
	// cost the run its position, runs would swap places every round, and every swap is a Raft log entry.
	if reservedPlaces[0].request.HasReservedPlace {
		return true
	}

	// Of the users with own places, only the earliest in the queue goes first.
	otherUserIsAhead := len(r.ownPlaces) > 1
	if otherUserIsAhead {
		return false
	}

	// A run that just replaces one of the same size doesn't go first. If it did, a series of identical jobs would hand
	// its GPUs from one job to the next.
	return !reservedPlaces[0].replacesEqualRun()
}

// ignorePreemptibleOnOwnPlace recomputes e, a waiting run's earliest start on node n, without the runs that have
// started on its own place and that it can preempt. It returns e itself if there are no such runs.
//
// This keeps an own place from bouncing between nodes. The place lets other users' runs in. If a preemptible one
// counted as a blocker, it could make the place move to another node. The user's next small run would then preempt it,
// and the place would move back. This would repeat for every GPU that frees up.
func (r *round) ignorePreemptibleOnOwnPlace(n *nodeState, d *demand, e *earliestStart) *earliestStart {
	request := d.request
	isOwn := func(a *allocation) bool { return a.run.User == request.User && !isEnding(a.run) }
	canPreempt := func(a *allocation) bool {
		startedLater := !request.WaitsSince.IsZero() && !a.run.Times.Assigned.Before(request.WaitsSince)
		return startedLater && a.run.IsPreemptibleBy(request.Workspace, request.Priority)
	}
	waitsForOwnRun := slices.ContainsFunc(e.blockers, isOwn)
	if !waitsForOwnRun || !slices.ContainsFunc(e.blockers, canPreempt) {
		return e
	}

	// Make a copy of the node without the preemptible runs.
	trial := n.clone()
	var remaining []allocation
	for _, a := range r.forecastOf(n).allocations {
		if canPreempt(&a) {
			trial.release(&a)
		} else {
			remaining = append(remaining, a)
		}
	}
	trial.forecast = &releaseForecast{allocations: remaining}

	// If only the preemptible runs are in the way, something must have prevented their preemption. The waiting run then
	// has to wait for them, so e stands.
	recomputed := trial.findEarliestStart(d)
	if recomputed == nil || len(recomputed.blockers) == 0 {
		return e
	}

	recomputed.free = e.free
	return recomputed
}

// replacesEqualRun reports whether the waiting run's only blocker has the same number of GPUs. If so, all the GPUs free
// up at once, and smaller runs can't pick them off one by one.
func (res *reservedPlace) replacesEqualRun() bool {
	blockers := res.earliest.blockers
	if res.isGang || len(blockers) != 1 {
		return false
	}
	milli := res.request.Resources.GPUMilli()
	return milli > 0 && blockers[0].run.Resources.GPUMilli() == milli
}

// imposeOwnPlaces puts a user's own places into effect until the returned function is called.
func (r *round) imposeOwnPlaces(user string) (lift func()) {
	r.impose(r.ownPlaces[user]...)
	return func() {
		own := r.lift(func(res *reservedPlace) bool { return res.isOwn })
		if own != nil {
			r.ownPlaces[user] = own
		}
	}
}

// refusalKey returns the key for caching the fact that a request fits nowhere. Requests with equal keys fit on the same
// nodes. A user with own places sees different nodes than everyone else, and so has separate keys.
func (r *round) refusalKey(request *Request) Request {
	key := request.fitKey()
	if _, hasOwnPlace := r.ownPlaces[request.User]; hasOwnPlace {
		key.User = request.User
	}
	return key
}
