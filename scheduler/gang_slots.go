package scheduler

import (
	"cmp"
	"slices"
)

// Where and when could all ranks of a waiting gang start? For each node, the search computes the earliest start of
// one rank, of two ranks, and so on. Each result is a slot, and the gang takes the earliest slots.

// gangSlot is room for one more gang rank on a node, in addition to the ranks in the earlier slots of this node.
type gangSlot struct {
	rank        int // index among the gang's ranks
	node        int
	ranksOnNode int            // including this slot's rank
	demand      *demand        // sum of all ranks on the node
	earliest    *earliestStart // of demand
}

// missing returns what the ranks on the node need and the node doesn't have free yet.
func (s *gangSlot) missing() freeResources {
	needs := s.earliest.needs
	free := s.earliest.attained
	return freeResources{int64(s.demand.count) - free.devices, needs.CPUMilli - free.cpu, needs.MemoryMiB - free.memory}
}

// expectedDecision returns the place of the slot's rank: its part of the devices for all
// ranks on the node.
func (s *gangSlot) expectedDecision(res *reservedPlace) Decision {
	each := s.demand.count / s.ranksOnNode
	return newDecision(s.demand, &res.unreserved, res.earliest.expected[(s.ranksOnNode-1)*each:s.ranksOnNode*each])
}

// onlySoon limits a search for earliest starts to the starts for which all runs in the way are expected to end soon.
// Resources stay idle while they are reserved for the gang, so nothing is reserved behind a long run.
func (r *round) onlySoon(startOn func(*nodeState, *demand) *earliestStart) func(*nodeState, *demand) *earliestStart {
	return func(n *nodeState, d *demand) *earliestStart {
		if e := startOn(n, d); e != nil && allEndSoon(e.blockers, d.request, r.now) {
			return e
		}
		return nil
	}
}

// slotsForRequests returns the earliest slots for the requests of all ranks; nil: there aren't enough.
func (r *round) slotsForRequests(requests []Request, startOn func(*nodeState, *demand) *earliestStart) (all []gangSlot) {
	order := placementOrder(requests)
	for len(order) > 0 {
		sameNode := 1
		for sameNode < len(order) && compareChoices(&requests[order[sameNode]], &requests[order[0]]) == 0 {
			sameNode++
		}

		var sums []*demand // of the first rank, the first two ranks, …
		for i, rank := range order[:sameNode] {
			request := requests[rank]
			if i > 0 {
				request = sumRequests(sums[i-1].request, &request)
			}
			sums = append(sums, newDemand(&request))
		}

		// Skip the nodes on which earlier iterations have put ranks, because sums doesn't include those ranks.
		nodes := slices.DeleteFunc(r.slotsByNode(sums, startOn), func(onNode []gangSlot) bool {
			return slices.ContainsFunc(all, func(s gangSlot) bool { return s.node == onNode[0].node })
		})

		found := earliestSlots(nodes, sameNode)
		if found == nil {
			return nil
		}

		for i := range found {
			found[i].rank = order[i]
		}

		all = append(all, found...)
		order = order[sameNode:]
	}
	return all
}

// sumRequests returns one request for the needs of two.
func sumRequests(a, b *Request) Request {
	sum := *a
	x := &a.Resources
	y := &b.Resources
	sum.Resources.GPUCount = x.GPUCount + y.GPUCount
	sum.Resources.CPUMilli = x.CPUMilli + y.CPUMilli
	sum.Resources.MemoryMiB = x.MemoryMiB + y.MemoryMiB
	sum.Resources.StorageMiB = x.StorageMiB + y.StorageMiB
	sum.addedRanks++
	sum.volume.hasFreeNode = a.volume.hasFreeNode || b.volume.hasFreeNode
	sum.ExistingVolumeMiB += b.ExistingVolumeMiB
	return sum
}

// slotsByNode returns, for each node, the slots for one rank, two ranks and so on. sums[n] is the total demand of
// n+1 ranks; startOn returns the earliest start of a demand on a node.
func (r *round) slotsByNode(sums []*demand, startOn func(*nodeState, *demand) *earliestStart) (all [][]gangSlot) {
	for i := range r.nodes {
		h := &r.nodes[i]
		// A node can keep resources free for only one waiting run or gang.
		if r.reservedPlaceOn(h) != nil {
			continue
		}

		var onNode []gangSlot
		for n, d := range sums {
			if !h.isBlockedByRunsOnly(d) {
				break
			}
			e := startOn(h, d)
			if e == nil {
				break
			}
			onNode = append(onNode, gangSlot{node: i, ranksOnNode: n + 1, demand: d, earliest: e})
		}

		if onNode != nil {
			all = append(all, onNode)
		}
	}
	return all
}

// earliestSlots returns the n slots that start first. If fewer slots have a known start, it returns slots on as few nodes
// as possible, and prefers nodes that lack the least resources now; nil: there aren't enough slots.
func earliestSlots(nodes [][]gangSlot, n int) (slots []gangSlot) {
	for _, onNode := range nodes {
		for _, s := range onNode {
			if !s.earliest.start.IsZero() {
				slots = append(slots, s)
			}
		}
	}

	if len(slots) >= n {
		slices.SortStableFunc(slots, func(a, b gangSlot) int { return a.earliest.start.Compare(b.earliest.start) })
		return slots[:n]
	}

	slices.SortStableFunc(nodes, func(a, b []gangSlot) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), a[len(a)-1].missing().compare(b[len(b)-1].missing()))
	})

	slots = slots[:0]
	for _, onNode := range nodes {
		slots = append(slots, onNode[:min(len(onNode), n-len(slots))]...)
	}

	if len(slots) < n {
		return nil
	}
	return slots
}
