package scheduler

import (
	"berth/model"
	"berth/state/fit"
)

// The ranks of a gang talk to each other over the network. Two hosts are in conflict if they can't exchange these
// packets, for example because one has no address. The searches for hosts don't know the network, so each search is
// wrapped in searchConnected.

// searchConnected repeats a search until the nodes of the result can exchange the packets of a gang. After a conflict
// between two hosts, the search runs without the first host, and then without the second. If no attempt succeeds,
// searchConnected returns the first conflict, preferably of hosts with addresses, and the caller must ignore the
// result of the last attempt.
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

		for _, avoided := range []*fit.GangHost{&conflict.A, &conflict.B} {
			if attempts < maxPathAttempts && r.withoutHost(avoided, try) {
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

// maxPathAttempts limits how often one search for the hosts of a gang is repeated because of conflicts between hosts.
const maxPathAttempts = 32

// gangSearch looks for the hosts of a gang's ranks. nodes has the ids of the nodes that must reach each other.
type gangSearch func() (nodes []string, found bool)

func (r *round) findConflict(nodes []string) *fit.GangConflict {
	var hosts []fit.GangHost
	for _, node := range nodes {
		if at, ok := findHost(r.hosts, node); ok {
			hosts = append(hosts, r.hosts[at].node.Gang)
		}
	}
	return fit.FindGangConflict(hosts, r.now)
}

// withoutHost calls try while a host takes no runs. If the host has no address, all hosts without an address are
// excluded.
func (r *round) withoutHost(avoided *fit.GangHost, try func() bool) bool {
	var excluded []int
	for i := range r.hosts {
		if h := &r.hosts[i]; !h.excluded && (h.node.ID == avoided.ID || !avoided.HasAddress() && !h.node.Gang.HasAddress()) {
			h.excluded = true
			excluded = append(excluded, i)
		}
	}

	defer func() {
		for _, i := range excluded {
			r.hosts[i].excluded = false
		}
	}()
	return try()
}

// placeConnected is placeRanks on hosts with working network paths between all pairs.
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

	if conflict != nil { // other hosts may become free, so places can be reserved
		return gangFailure{&Reason{Code: CodeGangUnreachable, Message: conflict.Message}, len(ranks) - 1}
	}
	return failure
}

// connectedSlots is slotsForRanks (the earliest future places for all ranks) on hosts with working network paths
// between all pairs.
func (r *round) connectedSlots(ranks []*model.Run, startOn func(*host, *demand) *earliestStart) (slots []gangSlot) {
	conflict := r.searchConnected(func() (nodes []string, found bool) {
		slots = r.slotsForRanks(ranks, startOn)
		for i := range slots {
			nodes = append(nodes, r.hosts[slots[i].host].node.ID)
		}
		return nodes, slots != nil
	})
	if conflict != nil {
		return nil
	}
	return slots
}

// planConnectedReclaim is planReclaim (which runs to stop, to get borrowed GPUs back) on hosts with
// working network paths between all pairs.
func (r *round) planConnectedReclaim(ranks []Request, c claim) (plans []*reclaimPlan) {
	conflict := r.searchConnected(func() (nodes []string, found bool) {
		plans = r.planReclaim(ranks, c)
		for _, p := range plans {
			nodes = append(nodes, r.hosts[p.host].node.ID)
		}
		return nodes, plans != nil
	})
	if conflict != nil {
		return nil
	}
	return plans
}
