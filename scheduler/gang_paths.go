package scheduler

import (
	"berth/model"
	"berth/state/fit"
)

// The ranks of a gang talk to each other over the network. Two nodes conflict if they can't exchange that traffic, for
// example because one has no address. The node searches know nothing about the network, so each one is wrapped in
// searchConnected.

// searchConnected repeats search until it finds nodes that can all reach each other. When two nodes conflict, it
// retries without the first, and then without the second. If every attempt fails, it returns the first conflict,
// preferring one between nodes that have addresses. The caller must then ignore the result of the last attempt.
func (r *round) searchConnected(search gangSearch) (unsolved *fit.GangConflict) {
	attempts := 0
	var try func() bool
	try = func() bool {
		attempts++
		nodes, found := search()
		conflict := r.findConflict(nodes)
		if conflict == nil {
			return found
		}

		if unsolved == nil || !unsolved.A.HasAddress() && conflict.A.HasAddress() {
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

// maxPathAttempts limits how many times searchConnected runs a search.
const maxPathAttempts = 32

// gangSearch looks for nodes for a gang's ranks. It returns the IDs of the nodes that must be able to reach each other.
type gangSearch func() (nodes []string, found bool)

func (r *round) findConflict(nodes []string) *fit.GangConflict {
	var hosts []fit.GangNode
	for _, node := range nodes {
		if at, ok := findNode(r.nodes, node); ok {
			hosts = append(hosts, r.nodes[at].info.Gang)
		}
	}
	return fit.FindGangConflict(hosts, r.now)
}

// withoutNode calls try with the avoided node excluded from searches. If that node has no address, it excludes every
// node that has none.
func (r *round) withoutNode(avoided *fit.GangNode, try func() bool) bool {
	var excluded []int
	for i := range r.nodes {
		if n := &r.nodes[i]; !n.excluded && (n.info.ID == avoided.ID || !avoided.HasAddress() && !n.info.Gang.HasAddress()) {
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
		if failure.reason != nil && failure.reason.Code == CodeGangUnreachable {
			for i := range decisions {
				nodes = append(nodes, decisions[i].Node)
			}
		}
		return nodes, failure.fitting == len(ranks)
	})

	if conflict != nil { // other nodes may become free, so places can be reserved
		return gangFailure{&Reason{Code: CodeGangUnreachable, Message: conflict.Message}, len(ranks) - 1}
	}
	return failure
}

// connectedSlots is like slotsForRanks, but only uses nodes that can all reach each other.
func (r *round) connectedSlots(ranks []*model.Run, startOn func(*nodeState, *demand) *earliestStart) (slots []gangSlot) {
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
