package scheduler

import (
	"berth/model"
	"berth/state/fit"
)

// A gang is a group of runs, called ranks, that start together and talk to each other over the network. Two nodes
// conflict if they can't exchange that traffic, for example because one has no address. The functions that search for
// nodes know nothing about the network, so this file wraps each of them in searchConnected.

// gangSearch looks for nodes for a gang's ranks. It returns the IDs of the nodes that must be able to reach each other,
// and leaves its full result in a variable of the function that created it.
type gangSearch func() (nodes []string, found bool)

// maxPathAttempts limits how many times searchConnected runs a search.
const maxPathAttempts = 32

// searchConnected repeats search until it finds nodes that can all reach each other. When two nodes conflict, it
// retries without the first, and then without the second.
//
// If it returns nil, the result of the last search stands: either that search succeeded, or the first search failed
// for a reason other than the network. If it returns a conflict, the caller must ignore the last search's result.
func (r *round) searchConnected(search gangSearch) (unsolved *fit.GangConflict) {
	attempts := 0

	// try runs the search, recursing to get around each conflict, and reports whether it succeeded.
	var try func() bool
	try = func() bool {
		attempts++
		nodes, found := search()
		conflict := r.findConflict(nodes)
		if conflict == nil {
			return found
		}

		// Remember the first conflict between nodes that have addresses, or failing that, the first of any kind.
		if unsolved == nil || (!unsolved.A.HasAddress() && conflict.A.HasAddress()) {
			unsolved = conflict
		}

		for _, avoided := range []*fit.GangNode{&conflict.A, &conflict.B} {
			if attempts < maxPathAttempts && r.withoutNode(avoided, try) {
				return true
			}
		}
		return false
	}

	if try() {
		return nil
	}
	return unsolved
}

// findConflict returns a conflict between two of the given nodes, or nil if there is none.
func (r *round) findConflict(ids []string) *fit.GangConflict {
	var nodes []fit.GangNode
	for _, id := range ids {
		if at, ok := findNode(r.nodes, id); ok {
			nodes = append(nodes, r.nodes[at].info.Gang)
		}
	}
	return fit.FindGangConflict(nodes, r.now)
}

// withoutNode calls try with the avoided node excluded from searches. If that node has no address, it excludes every
// node that has none.
func (r *round) withoutNode(avoided *fit.GangNode, try func() bool) bool {
	var excluded []int
	for i := range r.nodes {
		n := &r.nodes[i]
		if n.excluded {
			continue
		}

		bothLackAddress := !avoided.HasAddress() && !n.info.Gang.HasAddress()
		if n.info.ID == avoided.ID || bothLackAddress {
			n.excluded = true
			excluded = append(excluded, i)
		}
	}

	defer func() {
		for _, i := range excluded {
			r.nodes[i].excluded = false
		}
	}()
	return try()
}

// placeConnected is like placeRanks, but only uses nodes that can all reach each other.
func (r *round) placeConnected(ranks []*model.Run, decisions []Decision) (failure gangFailure) {
	conflict := r.searchConnected(func() (nodes []string, found bool) {
		failure = r.placeRanks(ranks, decisions)

		// placeRanks fails with CodeGangUnreachable if the nodes it chose can't reach each other. After any other
		// result, there's no conflict to find.
		if failure.reason != nil && failure.reason.Code == CodeGangUnreachable {
			for i := range decisions {
				nodes = append(nodes, decisions[i].Node)
			}
		}
		return nodes, failure.fitting == len(ranks)
	})

	if conflict != nil {
		// Other nodes may free up later. Claim that one rank doesn't fit, so that the caller still tries to reserve
		// resources for the gang.
		reason := &Reason{Code: CodeGangUnreachable, Message: conflict.Message}
		return gangFailure{reason: reason, fitting: len(ranks) - 1}
	}
	return failure
}

// connectedSlots is like slotsForRanks, but only uses nodes that can all reach each other.
func (r *round) connectedSlots(ranks []*model.Run, startOn startFinder) (slots []gangSlot) {
	conflict := r.searchConnected(func() (nodes []string, found bool) {
		slots = r.slotsForRanks(ranks, startOn)
		for i := range slots {
			nodes = append(nodes, r.nodes[slots[i].node].info.ID)
		}
		return nodes, slots != nil
	})
	if conflict != nil {
		return nil
	}
	return slots
}

// planConnectedPreemption is like planPreemption, but only uses nodes that can all reach each other.
func (r *round) planConnectedPreemption(ranks []Request, c claim) (plans []*preemptionPlan) {
	conflict := r.searchConnected(func() (nodes []string, found bool) {
		plans = r.planPreemption(ranks, c)
		for _, p := range plans {
			nodes = append(nodes, r.nodes[p.node].info.ID)
		}
		return nodes, plans != nil
	})
	if conflict != nil {
		return nil
	}
	return plans
}
