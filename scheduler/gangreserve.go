package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// gangSlot is room for one more gang member on a host, in addition to the members in the earlier slots of this host.
type gangSlot struct {
	member        int // index among the gang's members
	host          int
	membersOnHost int            // including this slot's member
	demand        *demand        // sum of all members on the host
	earliest      *earliestStart // of demand
}

// missing returns what the members on the host need and the host doesn't have free yet.
func (s *gangSlot) missing() freeResources {
	needs, free := &s.demand.request.Resources, s.earliest.free
	return freeResources{int64(s.demand.count) - free.devices, needs.CPUMilli - free.cpu, needs.MemoryMiB - free.memory}
}

// expectedDecision returns the place of the slot's member: its part of the devices for all
// members on the host.
func (s *gangSlot) expectedDecision(res *reservedPlace) Decision {
	each := s.demand.count / s.membersOnHost
	return newDecision(s.demand, &res.unreserved, res.earliest.expected[(s.membersOnHost-1)*each:s.membersOnHost*each])
}

// maxGangsChecked is the number of gangs for which a round tries to reserve places. On many
// hosts that takes long.
const maxGangsChecked = 8

// reserveGang reserves resources for all members of a gang. fit is the number of members that fit now. It returns false
// if it reserves nothing. Only one gang has reserved places at a time. reserveGang updates the reasons in decisions: they
// say how long the gang waits at most, or which limit it would exceed.
func (r *round) reserveGang(members []*model.Run, decisions []Decision, fit int) bool {
	if r.gangsChecked >= maxGangsChecked || slices.ContainsFunc(r.reservedPlaces, func(res *reservedPlace) bool { return res.isGang }) {
		return false
	}
	slots := r.findGangSlots(members)
	if slots == nil {
		r.gangsChecked++
		return false
	}
	reservedPlaces := r.placesForSlots(slots)
	expected := make([]Decision, len(slots))
	for i := range slots {
		s := &slots[i]
		expected[i] = s.expectedDecision(placeAt(reservedPlaces, s.host))
		expected[i].Run = members[s.member].ID
	}
	if reason := r.checkGangAdmission(expected, true); reason != nil {
		withOwner, _ := r.gangShapes(members)
		r.gangFailures[withOwner] = gangFailure{reason, len(members)}
		for i := range decisions {
			decisions[i].Reason = reason
		}
		return false
	}
	r.gangsChecked++
	reason, goesFirst := r.explainGangPlaces(decisions[0].Reason.Code, reservedPlaces, len(members), fit), r.markOwnPlace(members[0].User, reservedPlaces...)
	if cause := decisions[0].Reason; cause.Code == CodeGangUnreachable {
		reason.Message, reason.Summary = reason.Message+"; "+cause.Message, reason.Summary+"; "+cause.Message
	}
	for i := range decisions {
		decisions[i].Reason, decisions[i].HasReservation = reason, goesFirst
	}
	r.impose(reservedPlaces...)
	for i := range slots {
		s := &slots[i]
		if res := placeAt(reservedPlaces, s.host); s.earliest == res.earliest && len(s.earliest.victims) > 0 { // only a host's last slot lists the runs to preempt
			decisions[s.member].Preparation = state.Suggestion{Preempt: s.earliest.victims, Node: expected[i].Node, Devices: expected[i].Devices}
		}
	}
	return true
}

// explainGangPlaces names the reserved hosts, and the latest start.
func (r *round) explainGangPlaces(code Code, reservedPlaces []*reservedPlace, size, fit int) *Reason {
	var names []string
	for _, res := range reservedPlaces {
		names = append(names, res.unreserved.node.Name)
	}
	if more := len(names) - 4; more > 0 {
		names = append(names[:4], fmt.Sprintf("%d more", more))
	}
	text, end := fmt.Sprintf("%s %s reserved for its gang until all %d members fit", strings.Join(names, ", "), isOrAre(len(names) == 1), size), ""
	switch e := reservedPlaces[0].earliest; {
	case e.byPreemption:
		end = "; runs with a lower priority are being stopped for it"
	case e.start.After(r.now):
		end = ", at the latest " + words.Time(e.start)
	}
	return &Reason{Code: code, Message: fmt.Sprintf("%s (now %d)%s", text, fit, end), Summary: text + end}
}

// findGangSlots returns a slot for each member; nil: there aren't enough. Runs are preempted
// only if all members can start at once then.
func (r *round) findGangSlots(members []*model.Run) []gangSlot {
	slots := r.connectedSlots(members, r.onlySoon(r.startWithoutPreemption))
	if !r.hasPreemptibleRuns() || r.areFreeNow(slots) {
		return slots
	}
	if preempting := r.connectedSlots(members, r.earliestStartOn); r.areFreeNow(preempting) {
		return preempting
	}
	return slots
}

// onlySoon limits a search for earliest starts to the starts for which a place may be reserved.
func (r *round) onlySoon(startOn func(*host, *demand) *earliestStart) func(*host, *demand) *earliestStart {
	return func(h *host, d *demand) *earliestStart {
		if e := startOn(h, d); e != nil && allEndSoon(e.blockers, d.request, r.now) {
			return e
		}
		return nil
	}
}

// areFreeNow reports whether all slots can be used immediately.
func (r *round) areFreeNow(slots []gangSlot) bool {
	return slots != nil && !slices.ContainsFunc(slots, func(s gangSlot) bool { return s.earliest.start.IsZero() || s.earliest.start.After(r.now) })
}

// slotsForMembers returns the earliest slots for all members. Members with volumes are bound to
// their nodes, unless the gang moves.
func (r *round) slotsForMembers(members []*model.Run, startOn func(*host, *demand) *earliestStart) (all []gangSlot) {
	requests, order := r.memberRequests(members, true)
	for len(order) > 0 {
		sameNode := 1
		for sameNode < len(order) && requests[order[sameNode]].Node == requests[order[0]].Node {
			sameNode++
		}
		var sums []*demand // of the first member, the first two members, …
		for i, member := range order[:sameNode] {
			request := requests[member]
			if i > 0 {
				request = sumRequests(sums[i-1].request, &request)
			}
			sums = append(sums, newDemand(&request))
		}
		// sums doesn't count the members that earlier iterations have put on a host
		hosts := slices.DeleteFunc(r.slotsByHost(sums, startOn), func(onHost []gangSlot) bool {
			return slices.ContainsFunc(all, func(s gangSlot) bool { return s.host == onHost[0].host })
		})
		found := earliestSlots(hosts, sameNode)
		if found == nil {
			return nil
		}
		for i := range found {
			found[i].member = order[i]
		}
		all, order = append(all, found...), order[sameNode:]
	}
	return all
}

// sumRequests returns one request for the needs of two.
func sumRequests(a, b *Request) Request {
	sum, x, y := *a, &a.Resources, &b.Resources
	sum.Resources.GPUCount, sum.Resources.CPUMilli = x.GPUCount+y.GPUCount, x.CPUMilli+y.CPUMilli
	sum.Resources.MemoryMiB, sum.Resources.StorageMiB = x.MemoryMiB+y.MemoryMiB, x.StorageMiB+y.StorageMiB
	sum.ExistingVolumeMiB += b.ExistingVolumeMiB
	return sum
}

// slotsByHost returns, for each host, the slots for one member, two members and so on. sums[n] is the total demand of
// n+1 members; startOn returns the earliest start of a demand on a host.
func (r *round) slotsByHost(sums []*demand, startOn func(*host, *demand) *earliestStart) (all [][]gangSlot) {
	for i := range r.hosts {
		h := &r.hosts[i]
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
			onHost = append(onHost, gangSlot{host: i, membersOnHost: n + 1, demand: d, earliest: e})
		}
		if onHost != nil {
			all = append(all, onHost)
		}
	}
	return all
}

// earliestSlots returns the n slots that start first. If fewer slots have a known start, it
// returns slots on as few hosts as possible, and prefers hosts that have most free already;
// nil: there aren't enough slots.
func earliestSlots(hosts [][]gangSlot, n int) (slots []gangSlot) {
	for _, onHost := range hosts {
		for _, s := range onHost {
			if !s.earliest.start.IsZero() {
				slots = append(slots, s)
			}
		}
	}
	if len(slots) >= n {
		slices.SortStableFunc(slots, func(a, b gangSlot) int {
			return cmp.Or(a.earliest.start.Compare(b.earliest.start), cmp.Compare(a.earliest.maxVictimPriority, b.earliest.maxVictimPriority))
		})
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

// placesForSlots returns one reserved place for each host with slots. All these places get the latest start time of
// any slot.
func (r *round) placesForSlots(slots []gangSlot) (reservedPlaces []*reservedPlace) {
	start, known, byPreemption := time.Time{}, true, false
	for i := range slices.Backward(slots) {
		s := &slots[i]
		known, byPreemption = known && !s.earliest.start.IsZero(), byPreemption || s.earliest.byPreemption
		if s.earliest.start.After(start) {
			start = s.earliest.start
		}
		if placeAt(reservedPlaces, s.host) != nil {
			continue // the last slot of a host has the sum of all members there
		}
		e := *s.earliest
		s.earliest = &e
		reservedPlaces = append(reservedPlaces, &reservedPlace{request: s.demand.request, hostIndex: s.host,
			unreserved: r.hosts[s.host].clone(), earliest: &e, milli: s.demand.milli, spare: e.remaining, isGang: true})
	}
	if !known {
		start = time.Time{}
	}
	for _, res := range reservedPlaces {
		res.earliest.start, res.earliest.byPreemption = start, byPreemption && known && !start.After(r.now)
	}
	slices.SortFunc(reservedPlaces, func(a, b *reservedPlace) int { return cmp.Compare(a.hostIndex, b.hostIndex) })
	return reservedPlaces
}

func placeAt(reservedPlaces []*reservedPlace, host int) *reservedPlace {
	for _, res := range reservedPlaces {
		if res.hostIndex == host {
			return res
		}
	}
	return nil
}
