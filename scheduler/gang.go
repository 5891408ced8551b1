package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// savedHost is the state of a host and its reserved place before a gang member was placed there, for a rollback. A gang
// is a group of runs that start together or not at all.
type savedHost struct {
	host          host
	reservedPlace *reservedPlace // nil: the host had none
	original      reservedPlace  // copy of the reserved place
}

// gangShape is the request of one member and the size of the gang.
type gangShape struct {
	member Request
	size   int
}

// gangFailure says why a gang got no places, and how many members would fit.
type gangFailure struct {
	reason  *Reason
	fitting int
}

// placeMember returns the decision for a gang member. The first request of a gang places all
// members, or none of them.
func (r *round) placeMember(request *Request) Decision {
	if _, known := r.gangDecisions[request.Run]; !known {
		defer r.imposeOwnPlaces(request.User)()
		for _, d := range r.placeOrReserveGang(request) {
			r.gangDecisions[d.Run] = d
			r.useGuarantee(request, &d)
		}
	}
	return r.gangDecisions[request.Run]
}

// placeOrReserveGang places all members of a gang. If only some members fit, it tries to
// reserve places for the gang.
func (r *round) placeOrReserveGang(request *Request) []Decision {
	members := r.view.Gang(request.Gang)
	decisions := make([]Decision, len(members))
	failure := gangFailure{cmp.Or(r.checkGangLimits(members[0]), r.limitRooms.checkKept(request)), len(members)}
	if failure.reason == nil {
		failure = r.placeGang(members, decisions)
	}
	if reclaiming := r.reclaimForGang(members, failure); reclaiming != nil {
		if decisions = reclaiming; !decisions[0].HasReservation { // a limit prevents the start
			return decisions
		}
	} else if failure.reason != nil {
		for i, m := range members {
			decisions[i] = Decision{Run: m.ID, Reason: failure.reason}
		}
		if failure.fitting == len(members) || failure.reason.Final() || !r.reserveGang(members, decisions, failure.fitting) {
			return decisions
		}
	}
	r.countPlaced(members[0].Workspace, members[0].User, &members[0].Resources, len(members))
	return decisions
}

// checkGangLimits returns a reason if the gang of a member exceeds a limit only together with the runs that the round
// has placed. If the gang exceeds a limit without these runs, the state names the limit.
func (r *round) checkGangLimits(m *model.Run) *Reason {
	others := map[state.RunScope]state.RunTotals{} // the other members
	for _, scope := range state.ScopesOf(m.Workspace, m.User) {
		var totals state.RunTotals
		totals.Add(&m.Resources, int64(m.Size-1))
		others[scope] = totals
	}
	if len(r.placed) == 0 || r.view.WouldExceedLimits(m.Workspace, m.User, &m.Resources, others) {
		return nil
	}
	r.countPlaced(m.Workspace, m.User, &m.Resources, m.Size-1)
	defer r.countPlaced(m.Workspace, m.User, &m.Resources, 1-m.Size)
	return r.checkLimits(&Request{Workspace: m.Workspace, User: m.User, Resources: m.Resources})
}

// placeGang writes the host and devices of each member to decisions, or returns why the members don't fit. It caches
// failures: during a round (one pass over the queue), hosts only fill up and limits don't change.
func (r *round) placeGang(members []*model.Run, decisions []Decision) gangFailure {
	if reason := r.checkVolumes(members); reason != nil {
		return gangFailure{reason, len(members)}
	}
	withOwner, shape := r.gangShapes(members)
	for _, s := range []gangShape{withOwner, shape} {
		if failure, ok := r.gangFailures[s]; ok {
			return failure
		}
	}
	failure := placeConnected(r, members, decisions)
	if failure.fitting < len(members) {
		if lifted := r.liftForBackfill(shape.member.TimeLimit); lifted != nil {
			failure = placeConnected(r, members, decisions)
			r.impose(lifted...)
			for i := range decisions {
				decisions[i].IsBackfill = failure.reason == nil
			}
		}
	}
	switch {
	case failure.reason == nil:
	case failure.fitting == len(members):
		r.gangFailures[withOwner] = failure
	case !slices.ContainsFunc(members, func(m *model.Run) bool { return state.VolumeOf(r.view, m) != nil }): // no member is bound to a node
		r.gangFailures[shape] = failure
	}
	return failure
}

// gangShapes returns two keys for round.gangFailures. withOwner includes workspace and user, and is the key for
// exceeded limits. shape includes neither, and is the key for gangs that don't fit.
func (r *round) gangShapes(members []*model.Run) (withOwner, shape gangShape) {
	first := RequestForRun(r.view, members[0])
	shape = gangShape{r.refusalKey(&first), len(members)}
	withOwner = shape
	withOwner.member.Workspace, withOwner.member.User = first.Workspace, first.User
	return withOwner, shape
}

// placeMembers writes the places of all members to decisions. If a member doesn't fit, or the
// gang exceeds a limit, placeMembers undoes all changes of hosts and returns the reason. Members with
// volumes come first, so that the other members don't take their hosts.
func (r *round) placeMembers(members []*model.Run, decisions []Decision) (failure gangFailure) {
	var saved []savedHost
	requests, order := r.memberRequests(members, false)
	for len(order) > 0 {
		i := order[0]
		order = order[1:]
		d := newDemand(&requests[i])
		h, chosen := findBest(r.hosts, r.scores, d)
		if h == nil && requests[i].Node != "" && state.MayFollowGang(r.view, members[i]) {
			requests[i], order = requests[i].withoutVolume(), append(order, i)
			continue
		}
		if h == nil {
			failure.reason = r.refuse(&requests[i], r.explainGang(d, failure.fitting, len(members))).Reason
			break
		}
		decisions[i] = newDecision(d, h, chosen)
		saved = append(saved, r.saveHost(h))
		r.allocate(h, d, chosen)
		failure.fitting++
	}
	if failure.reason == nil {
		failure.reason = r.checkGangAdmission(decisions, r.isSimulated)
	}
	if failure.reason == nil {
		return failure
	}
	for _, s := range slices.Backward(saved) {
		if s.reservedPlace != nil {
			*s.reservedPlace = s.original
		}
		r.hosts[s.host.index] = s.host
		r.scores.MarkChanged(s.host.index)
	}
	return failure
}

// memberRequests returns the requests of a gang's members, and the members' indexes, grouped by the node of the volume.
// Members that are bound to no node come last. With followsGang, members that may leave their volumes are bound to no node.
func (r *round) memberRequests(members []*model.Run, followsGang bool) (requests []Request, order []int) {
	requests, order = make([]Request, len(members)), make([]int, len(members))
	for i, m := range members {
		requests[i], order[i] = RequestForRun(r.view, m), i
		if followsGang && state.MayFollowGang(r.view, m) {
			requests[i] = requests[i].withoutVolume()
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(requests[b].Node, requests[a].Node) })
	return requests, order
}

func (r *round) saveHost(h *host) savedHost {
	saved := savedHost{host: h.clone(), reservedPlace: r.reservationOn(h)}
	if saved.reservedPlace != nil {
		saved.original = *saved.reservedPlace
		saved.original.unreserved = saved.reservedPlace.unreserved.clone()
	}
	return saved
}

// checkVolumes returns why a member can't use its volume now; nil: all members can.
func (r *round) checkVolumes(members []*model.Run) *Reason {
	for _, m := range members {
		if reason, message := state.VolumeBlocker(r.view, m); reason != "" {
			return &Reason{Code: Code(reason), Message: fmt.Sprintf("its gang starts as a whole, and member %d can't start: %s", m.Rank, message)}
		}
	}
	return nil
}

// checkGangAdmission returns the limit that a gang would exceed with all its members; nil:
// there is none. isLater is true for a reserved place or a simulated start, and false for a start now.
func (r *round) checkGangAdmission(all []Decision, isLater bool) *Reason {
	placements := make([]state.Placement, len(all))
	for i, d := range all {
		placements[i] = state.Placement{Run: d.Run, Suggestion: newSuggestion(d)}
	}
	if reason, message := r.view.GangRefusal(placements, r.now, isLater); reason != "" {
		return &Reason{Code: Code(reason), Message: message}
	}
	return nil
}

// explainGang says why only some members of a gang fit.
func (r *round) explainGang(d *demand, fit, size int) *Reason {
	possible := 0
	for i := range r.hosts {
		possible = min(size, possible+d.maxRunsOn(&r.hosts[i]))
	}
	reason := r.explain(d)
	switch {
	case reason.Final():
		return reason
	case possible == size || d.request.Node != "":
		reason = cmp.Or(r.explainReservation(d), reason)
		return &Reason{Code: reason.Code,
			Message: fmt.Sprintf("only %d of the %d members of its gang fit now, and a gang starts as a whole; the next member: %s", fit, size, reason.Message),
			Summary: fmt.Sprintf("all %d members of its gang start together, and some don't fit now: %s", size, cmp.Or(reason.Summary, reason.Message))}
	}
	return cmp.Or(explainUnacceptedGang(r.hosts, d, size), gangTooLarge(r.hosts, d, size))
}

// gangTooLarge says that only some members of a gang would fit on idle hosts; nil: all members would fit.
func gangTooLarge(hosts []host, d *demand, size int) *Reason {
	return explainOnAllowedHosts(hosts, d, func(hosts []host, d *demand, name string) *Reason {
		possible := 0
		for i := range hosts {
			possible = min(size, possible+d.maxRunsOn(&hosts[i]))
		}
		switch {
		case possible == size:
			return nil
		case d.count > 0:
			return &Reason{Code: CodeCountImpossible, Message: fmt.Sprintf("%s is too small for a gang of %d with %d %s each: %d members would fit on idle nodes; %s",
				name, size, d.count, kindText(d, d.count), possible, inventory(hosts, name))}
		}
		return &Reason{Code: CodeResourcesImpossible, Message: fmt.Sprintf("%s is too small for a gang of %d with %s and %s each: %d members would fit on idle nodes",
			name, size, words.Cores(d.request.Resources.CPUMilli), memory(d.request.Resources.MemoryMiB), possible)}
	})
}

// maxRunsOn returns how many runs with this demand would fit on a host if the host were idle
// and took new runs.
func (d *demand) maxRunsOn(h *host) int {
	c := d.candidateOn(h)
	if !canEverFit(c) {
		return 0
	}
	runs := int64(math.MaxInt32)
	for _, f := range []*filter{kindFilter, cpuFilter, memoryFilter, storageFilter} {
		capacity := min(f.capacityOf(c), math.MaxInt32)
		if f == kindFilter {
			capacity *= int64(gpu.MilliPerDevice / d.milli)
		}
		if requested := f.requested(d); requested > 0 {
			runs = min(runs, capacity/requested)
		}
	}
	return int(runs)
}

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
		end = ", at the latest " + e.start.Format(timeFormat)
	}
	return &Reason{Code: code, Message: fmt.Sprintf("%s (now %d)%s", text, fit, end), Summary: text + end}
}

// findGangSlots returns a slot for each member; nil: there aren't enough. Runs are preempted
// only if all members can start at once then.
func (r *round) findGangSlots(members []*model.Run) []gangSlot {
	slots := connectedSlots(r, members, r.onlySoon(r.startWithoutPreemption))
	if !r.hasPreemptibleRuns() || r.areFreeNow(slots) {
		return slots
	}
	if preempting := connectedSlots(r, members, r.earliestStartOn); r.areFreeNow(preempting) {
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
		hosts := slices.DeleteFunc(r.slotsByHost(sums, startOn), func(onHost []gangSlot) bool { // sums doesn't count the members that earlier iterations have put on a host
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
		if r.reservationOn(h) != nil {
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
		reservedPlaces = append(reservedPlaces, &reservedPlace{request: s.demand.request, hostIndex: s.host, unreserved: r.hosts[s.host].clone(), earliest: &e, milli: s.demand.milli, spare: e.remaining, isGang: true})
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
