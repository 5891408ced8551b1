package scheduler

import (
	"cmp"
	"slices"
)

// A gang is a group of runs, called ranks, that start together. This file finds where and when all ranks of a waiting
// gang could start. For each node, it computes the earliest start of one rank, of two ranks, and so on. Each result is
// a slot, and the gang takes the earliest slots.
//
// For example, if node A fits one rank now and a second at 3:00, and node B fits one at 2:00, there are three slots. A
// gang of two takes A's first slot and B's slot.

// gangSlot is space for one more rank on a node, on top of the ranks in that node's earlier slots.
type gangSlot struct {
	rank        int            // index into the gang's ranks
	node        int            // index into round.nodes
	ranksOnNode int            // number of ranks on the node, including this one
	demand      *demand        // combined demand of those ranks
	earliest    *earliestStart // earliest start for that demand
}

// startFinder returns the earliest start of a demand on a node, or nil if there is none.
type startFinder func(*nodeState, *demand) *earliestStart

// missing returns the resources that the slot's ranks need beyond what the node has free so far.
func (s *gangSlot) missing() freeResources {
	needs := s.earliest.needs
	free := s.earliest.freeOrLent
	return freeResources{
		devices: int64(s.demand.count) - free.devices,
		cpu:     needs.CPUMilli - free.cpu,
		memory:  needs.MemoryMiB - free.memory,
	}
}

// expectedDecision returns the node and devices that the slot's rank will probably get. res holds the devices for all
// ranks on the node, which divide them evenly.
func (s *gangSlot) expectedDecision(res *reservedPlace) Decision {
	perRank := s.demand.count / s.ranksOnNode
	end := s.ranksOnNode * perRank
	return newDecision(s.demand, &res.unreserved, res.earliest.expected[end-perRank:end])
}

// onlySoon wraps startOn so that it only finds a start if all the runs in the way are expected to finish soon.
// Resources sit idle while they're reserved for a gang, so nothing is reserved behind a long run.
func (r *round) onlySoon(startOn startFinder) startFinder {
	return func(n *nodeState, d *demand) *earliestStart {
		if e := startOn(n, d); e != nil && allEndSoon(e.blockers, d.request, r.now) {
			return e
		}
		return nil
	}
}

// slotsForRequests returns the earliest slot for each rank's request, or nil if there aren't enough slots.
func (r *round) slotsForRequests(requests []Request, startOn startFinder) (all []gangSlot) {
	remaining := placementOrder(requests) // indexes of the ranks that have no slot yet
	for len(remaining) > 0 {
		// Take the next batch of ranks whose volumes allow the same nodes.
		size := 1
		for size < len(remaining) && compareChoices(&requests[remaining[size]], &requests[remaining[0]]) == 0 {
			size++
		}
		batch := remaining[:size]
		remaining = remaining[size:]

		// Skip the nodes that earlier batches have used, because sums doesn't include their ranks.
		sums := cumulativeRankDemands(requests, batch)
		nodes := slices.DeleteFunc(r.slotsByNode(sums, startOn), func(onNode []gangSlot) bool {
			return slices.ContainsFunc(all, func(s gangSlot) bool { return s.node == onNode[0].node })
		})

		found := earliestSlots(nodes, len(batch))
		if found == nil {
			return nil
		}

		for i := range found {
			found[i].rank = batch[i]
		}
		all = append(all, found...)
	}
	return all
}

// cumulativeRankDemands returns the demand of the first of ranks, of the first two together, and so on. ranks holds
// indexes into requests.
func cumulativeRankDemands(requests []Request, ranks []int) (sums []*demand) {
	for i, rank := range ranks {
		request := requests[rank]
		if i > 0 {
			request = sumRequests(sums[i-1].request, &request)
		}
		sums = append(sums, newDemand(&request))
	}
	return sums
}

// sumRequests combines two requests into one that needs the resources of both.
func sumRequests(a, b *Request) Request {
	sum := *a
	sum.Resources.GPUCount += b.Resources.GPUCount
	sum.Resources.CPUMilli += b.Resources.CPUMilli
	sum.Resources.MemoryMiB += b.Resources.MemoryMiB
	sum.Resources.StorageMiB += b.Resources.StorageMiB
	sum.addedRanks++
	sum.volume.fitsOnOtherNode = a.volume.fitsOnOtherNode || b.volume.fitsOnOtherNode
	sum.ExistingVolumeMiB += b.ExistingVolumeMiB
	return sum
}

// slotsByNode returns each node's slots for one rank, two ranks, and so on. It omits nodes that have no slots. sums[i]
// is the combined demand of i+1 ranks.
func (r *round) slotsByNode(sums []*demand, startOn startFinder) (all [][]gangSlot) {
	for i := range r.nodes {
		n := &r.nodes[i]
		// A node can keep resources free for only one waiting run or gang.
		if r.reservedPlaceOn(n) != nil {
			continue
		}

		var onNode []gangSlot
		for j, d := range sums {
			if !n.isBlockedByRunsOnly(d) {
				break
			}
			e := startOn(n, d)
			if e == nil {
				break
			}
			onNode = append(onNode, gangSlot{node: i, ranksOnNode: j + 1, demand: d, earliest: e})
		}

		if onNode != nil {
			all = append(all, onNode)
		}
	}
	return all
}

// earliestSlots returns the n slots that start first, or nil if there aren't n slots. nodes holds each node's slots.
func earliestSlots(nodes [][]gangSlot, n int) []gangSlot {
	var withKnownStart []gangSlot
	for _, onNode := range nodes {
		for _, s := range onNode {
			if !s.earliest.start.IsZero() {
				withKnownStart = append(withKnownStart, s)
			}
		}
	}

	if len(withKnownStart) >= n {
		byStart := func(a, b gangSlot) int { return a.earliest.start.Compare(b.earliest.start) }
		slices.SortStableFunc(withKnownStart, byStart)
		return withKnownStart[:n]
	}

	// Too few slots have a known start. Use as few nodes as possible instead: first those with the most slots, and
	// among equals, those that lack the fewest resources for their last slot.
	slices.SortStableFunc(nodes, func(a, b []gangSlot) int {
		missingA := a[len(a)-1].missing()
		missingB := b[len(b)-1].missing()
		return cmp.Or(cmp.Compare(len(b), len(a)), missingA.compare(missingB))
	})

	slots := withKnownStart[:0] // start over, reusing the memory
	for _, onNode := range nodes {
		take := min(len(onNode), n-len(slots))
		slots = append(slots, onNode[:take]...)
	}

	if len(slots) < n {
		return nil
	}
	return slots
}
