package scheduler

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state"
)

// A blocker is a run on a node that must end before a waiting run fits there. berth get lists the blockers, and
// their owners are told who waits. Nothing here stops a run. hold_gap.go says which runs are expected to end soon.

// findBlockers returns the runs that must end before a request fits, on the node that is likely to get free first.
// Resources that are only kept free for waiting runs count as free: lift removes these claims, and impose puts them
// back. The result is empty if no run is in the way, or if the ends of runs wouldn't help.
func (r *round) findBlockers(request *Request) []*allocation {
	lifted := r.lift(func(*reservedPlace) bool { return true })
	defer r.impose(lifted...)

	if request.Gang != "" {
		return r.findGangBlockers(r.view.Gang(request.Gang))
	}

	d := newDemand(r.decideMove(request))
	var best *earliestStart
	for i := range r.nodes {
		if n := &r.nodes[i]; n.isBlockedByRunsOnly(d) {
			if e := r.earliestStartOn(n, d); e != nil && (best == nil || r.isLikelySooner(e, best, request)) {
				best = e
			}
		}
	}

	if best != nil {
		return best.blockers
	}
	return nil
}

// findGangBlockers returns the runs that must end before all ranks of a gang fit.
func (r *round) findGangBlockers(ranks []*model.Run) (all []*allocation) {
	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		slots = r.connectedSlots(ranks, r.earliestStartOn)
	}
	for _, res := range r.placesForSlots(slots) {
		all = append(all, res.earliest.blockers...)
	}
	return all
}

// isLikelySooner reports whether start e has fewer runs in the way that won't end soon than the other start. If the numbers
// are equal, isBetterThan decides.
func (r *round) isLikelySooner(e, other *earliestStart, request *Request) bool {
	if c := cmp.Compare(r.countLasting(e.blockers, request), r.countLasting(other.blockers, request)); c != 0 {
		return c < 0
	}
	return e.isBetterThan(other)
}

// countLasting returns how many of the runs in the way of a request aren't expected to end soon.
func (r *round) countLasting(blockers []*allocation, request *Request) (n int) {
	for _, a := range blockers {
		n += boolToInt(!a.endsSoon(request, r.now))
	}
	return n
}

// maxBlockedRequests is the number of different requests for which one pass over the queue looks for the runs in the way.
const maxBlockedRequests = 16

// blockersToTell returns the ids of the runs whose owners are told of a waiting run: interactive runs, and jobs that
// belong to other users and won't end soon. Of equal waiting runs, only the first run in the queue gets such a list.
func (r *round) blockersToTell(run *model.Run, request *Request, d *Decision) (ids []string) {
	waitsForEnds := d.Reason != nil && slices.Contains(shortfallWaits, d.Reason.Code)
	if !waitsForEnds || len(r.blockedRequests) >= maxBlockedRequests {
		return nil
	}

	key := request.fitKey()
	key.Gang = request.Gang
	if r.blockedRequests[key] {
		return nil
	}

	r.blockedRequests[key] = true
	for _, a := range r.findBlockers(request) {
		if a.run.Priority > run.Priority && (a.run.Kind == model.KindJob || run.Preemptible) {
			continue // it's meant to go first
		}
		if !isEnding(a.run) && (a.run.Kind == model.KindInteractive || a.run.User != run.User && !a.endsSoon(request, r.now)) {
			ids = append(ids, a.run.ID)
		}
	}

	slices.Sort(ids)
	return ids[:min(len(ids), state.MaxBlockers)]
}

// shortfallWaits has the codes of runs that wait until other runs have ended.
var shortfallWaits = []Code{CodeWaitingForGPU, CodeWaitingForCPU, CodeWaitingForMemory, CodeWaitingForStorage}
