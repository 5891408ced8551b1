package scheduler

import (
	"cmp"
	"slices"
)

// Where and when could all ranks of a waiting gang start? For each host, the search computes the earliest start of
// one rank, of two ranks, and so on. Each result is a slot, and the gang takes the earliest slots.

// gangSlot is room for one more gang rank on a host, in addition to the ranks in the earlier slots of this host.
type gangSlot struct {
	rank        int // index among the gang's ranks
	host        int
	ranksOnHost int            // including this slot's rank
	demand      *demand        // sum of all ranks on the host
	earliest    *earliestStart // of demand
}

// missing returns what the ranks on the host need and the host doesn't have free yet.
func (s *gangSlot) missing() freeResources {
	needs := s.earliest.needs
	free := s.earliest.attained
	return freeResources{int64(s.demand.count) - free.devices, needs.CPUMilli - free.cpu, needs.MemoryMiB - free.memory}
}

// expectedDecision returns the place of the slot's rank: its part of the devices for all
// ranks on the host.
func (s *gangSlot) expectedDecision(res *reservedPlace) Decision {
	each := s.demand.count / s.ranksOnHost
	return newDecision(s.demand, &res.unreserved, res.earliest.expected[(s.ranksOnHost-1)*each:s.ranksOnHost*each])
}

// onlySoon limits a search for earliest starts to the starts for which all runs in the way are expected to end soon.
// Resources stay idle while they are reserved for the gang, so nothing is reserved behind a long run.
func (r *round) onlySoon(startOn func(*host, *demand) *earliestStart) func(*host, *demand) *earliestStart {
	return func(h *host, d *demand) *earliestStart {
		if e := startOn(h, d); e != nil && allEndSoon(e.blockers, d.request, r.now) {
			return e
		}
		return nil
	}
}

// slotsForRequests returns the earliest slots for the requests of all ranks; nil: there aren't enough.
func (r *round) slotsForRequests(requests []Request, startOn func(*host, *demand) *earliestStart) (all []gangSlot) {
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

		// Skip the hosts on which earlier iterations have put ranks, because sums doesn't include those ranks.
		hosts := slices.DeleteFunc(r.slotsByHost(sums, startOn), func(onHost []gangSlot) bool {
			return slices.ContainsFunc(all, func(s gangSlot) bool { return s.host == onHost[0].host })
		})

		found := earliestSlots(hosts, sameNode)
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
	sum.volume.hasFreeHost = a.volume.hasFreeHost || b.volume.hasFreeHost
	sum.ExistingVolumeMiB += b.ExistingVolumeMiB
	return sum
}

// slotsByHost returns, for each host, the slots for one rank, two ranks and so on. sums[n] is the total demand of
// n+1 ranks; startOn returns the earliest start of a demand on a host.
func (r *round) slotsByHost(sums []*demand, startOn func(*host, *demand) *earliestStart) (all [][]gangSlot) {
	for i := range r.hosts {
		h := &r.hosts[i]
		// A host can keep resources free for only one waiting run or gang.
		if r.reservedPlaceOn(h) != nil {
			continue
		}

		var onHost []gangSlot
		for n, d := range sums {
			if !h.isBlockedByRunsOnly(d) {
				break
			}
			e := startOn(h, d)
			if e == nil {
				break
			}
			onHost = append(onHost, gangSlot{host: i, ranksOnHost: n + 1, demand: d, earliest: e})
		}

		if onHost != nil {
			all = append(all, onHost)
		}
	}
	return all
}

// earliestSlots returns the n slots that start first. If fewer slots have a known start, it returns slots on as few hosts
// as possible, and prefers hosts that lack the least resources now; nil: there aren't enough slots.
func earliestSlots(hosts [][]gangSlot, n int) (slots []gangSlot) {
	for _, onHost := range hosts {
		for _, s := range onHost {
			if !s.earliest.start.IsZero() {
				slots = append(slots, s)
			}
		}
	}

	if len(slots) >= n {
		slices.SortStableFunc(slots, func(a, b gangSlot) int { return a.earliest.start.Compare(b.earliest.start) })
		return slots[:n]
	}

	slices.SortStableFunc(hosts, func(a, b []gangSlot) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), a[len(a)-1].missing().compare(b[len(b)-1].missing()))
	})

	slots = slots[:0]
	for _, onHost := range hosts {
		slots = append(slots, onHost[:min(len(onHost), n-len(slots))]...)
	}

	if len(slots) < n {
		return nil
	}
	return slots
}
