package scheduler

import (
	"slices"

	"berth/model"
	"berth/state"
)

// A blocker is a run that must finish before a waiting run fits on its node. berth get lists the blockers, and their
// owners are told who is waiting. Nothing here stops a run. hold_gap.go decides which runs are expected to finish soon.

// findBlockers returns the runs that must finish before request fits, on the node that is likely to free up first.
// The result is empty if no run is in the way, or if the request wouldn't fit even after other runs have finished.
func (r *round) findBlockers(request *Request) []*allocation {
	// Resources that are reserved for waiting runs count as free, so take all reserved places off their nodes for now.
	lifted := r.lift(func(*reservedPlace) bool { return true })
	defer r.impose(lifted...)

	if request.Gang != "" {
		return r.findGangBlockers(r.view.Gang(request.Gang))
	}

	d := newDemand(r.decideMove(request)) // decideMove settles whether the run must stay on its volume's node
	var best *earliestStart
	for i := range r.nodes {
		n := &r.nodes[i]
		if !n.isBlockedByRunsOnly(d) {
			continue
		}

		e := r.earliestStartOn(n, d)
		if e != nil && (best == nil || r.isLikelySooner(e, best, request)) {
			best = e
		}
	}

	if best == nil {
		return nil
	}
	return best.blockers
}

// findGangBlockers returns the runs that must finish before all of a gang's runs (its ranks) fit at once. It prefers
// nodes whose blockers are all expected to finish soon.
func (r *round) findGangBlockers(ranks []*model.Run) (all []*allocation) {
	// A slot is a node and a start for one rank. The ranks' nodes must be connected to each other.
	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		slots = r.connectedSlots(ranks, r.earliestStartOn)
	}
	for _, res := range r.placesForSlots(slots) {
		all = append(all, res.earliest.blockers...)
	}
	return all
}

// isLikelySooner reports whether start e is likely to come before other, because fewer of e's blockers are
// long-running. Ties are broken by isBetterThan.
func (r *round) isLikelySooner(e, other *earliestStart, request *Request) bool {
	longRunning := r.countLongRunning(e.blockers, request)
	otherLongRunning := r.countLongRunning(other.blockers, request)
	if longRunning != otherLongRunning {
		return longRunning < otherLongRunning
	}
	return e.isBetterThan(other)
}

// countLongRunning returns how many of a request's blockers aren't expected to finish soon.
func (r *round) countLongRunning(blockers []*allocation, request *Request) (n int) {
	for _, a := range blockers {
		if !a.endsSoon(request, r.now) {
			n++
		}
	}
	return n
}

// shortfallWaits lists the codes that mean a run is waiting for other runs to finish.
var shortfallWaits = []Code{CodeWaitingForGPU, CodeWaitingForCPU, CodeWaitingForMemory, CodeWaitingForStorage}

// maxBlockedRequests limits the number of distinct requests for which a round looks up blockers.
const maxBlockedRequests = 16

// blockersToTell returns the IDs of the blockers whose owners should be told that run is waiting: interactive runs, and
// other users' jobs that won't finish soon. Among identical waiting runs, only the first in the queue gets a list.
func (r *round) blockersToTell(run *model.Run, request *Request, d *Decision) (ids []string) {
	waitsForRuns := d.Reason != nil && slices.Contains(shortfallWaits, d.Reason.Code)
	if !waitsForRuns || len(r.blockedRequests) >= maxBlockedRequests {
		return nil
	}

	// Look up each distinct request only once.
	key := request.fitKey()
	key.Gang = request.Gang
	if r.blockedRequests[key] {
		return nil
	}
	r.blockedRequests[key] = true

	for _, a := range r.findBlockers(request) {
		// Don't bother the owner of a run that rightly goes first, or that is already stopping.
		meantToGoFirst := a.run.Priority > run.Priority && (a.run.Kind == model.KindJob || run.Preemptible)
		if meantToGoFirst || isEnding(a.run) {
			continue
		}

		otherUser := a.run.User != run.User
		if a.run.Kind == model.KindInteractive || (otherUser && !a.endsSoon(request, r.now)) {
			ids = append(ids, a.run.ID)
		}
	}

	slices.Sort(ids)
	return ids[:min(len(ids), state.MaxBlockers)]
}
