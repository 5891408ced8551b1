package scheduler

import "slices"

// A reserved place keeps part of a node free for a waiting run until the runs in its way (its blockers) have finished.
// It normally keeps out all runs that are further back in the queue. An "own place" is a reserved place that only keeps
// out the other runs of the same user. The scheduler imposes it (puts it into effect) just before placing one of those
// runs, and lifts it afterward.

// markOwnPlace marks new reserved places as own places if one of their blockers belongs to the waiting user. Otherwise,
// a user could start one small run, queue a large run behind it, and keep the rest of the node idle. Once the user's
// runs have finished, the place blocks everyone.
//
// goesFirst reports whether the waiting run moves ahead of runs that have no reserved place:
//   - With an ordinary reserved place, it always does.
//   - Among users with own places, only the first in the queue does. The exception is a run that just replaces one of
//     the same size, because a series of identical jobs would then hand its GPUs from one job to the next.
//   - A run that already goes first keeps doing so. Going first can earn a run a better place. If the better place then
//     cost the run its position, runs would swap places every round, and every swap is a Raft log entry.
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

// ignorePreemptibleOnOwnPlace recomputes e, a waiting run's earliest start on node n, without the runs that have
// started on its own place and that it can preempt. It returns e itself if there are no such runs.
//
// An own place lets other users' runs in. If one of those runs is preemptible and made the place move to another node,
// the user's next small run would preempt that run, and the place would move back. This would repeat for every GPU that
// frees up.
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

// maxOwnPlaces limits the number of users for whom a round keeps own places. Each user costs a search of every node.
const maxOwnPlaces = 32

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
