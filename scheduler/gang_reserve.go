package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
)

// A gang is a group of runs, called ranks, that start together. If only some ranks fit now, the scheduler keeps
// resources free on several nodes until they all do. gang_slots.go finds a slot (a node and an earliest start) for each
// rank. The slots on each node then become one reserved place, which is the part of that node that is kept free.

// maxGangsChecked limits the number of gangs for which a round tries to reserve places, because each attempt is slow in
// a large cluster. An attempt that a limit or budget refuses isn't counted.
const maxGangsChecked = 8

// reserveGang tries to reserve places for all ranks of a gang, and reports whether it did. Only one gang at a time can
// have reserved places. fitting is the number of ranks that fit now.
//
// decisions has an entry for each rank, with the reason why the gang can't start now. reserveGang updates the reasons
// to say when the gang will start at the latest, or which limit it would exceed.
func (r *round) reserveGang(ranks []*model.Run, decisions []Decision, fitting int) bool {
	isForGang := func(res *reservedPlace) bool { return res.isGang }
	if r.gangsChecked >= maxGangsChecked || slices.ContainsFunc(r.reservedPlaces, isForGang) {
		return false
	}

	// Find slots on nodes that can reach each other, and where all the runs in the way are expected to finish soon.
	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		r.gangsChecked++
		return false
	}

	// Check that limits and budgets would allow the gang on the nodes and devices that it's expected to get.
	reservedPlaces := r.placesForSlots(slots)
	expected := make([]Decision, len(slots))
	for i := range slots {
		s := &slots[i]
		expected[i] = s.expectedDecision(placeAt(reservedPlaces, s.node))
		expected[i].Run = ranks[s.rank].ID
	}

	const later = true // the gang doesn't start now
	if reason := r.checkGangAdmission(expected, later); reason != nil {
		// Remember the refusal for the same user's identical gangs later in the queue.
		withOwner, _ := r.gangShapes(ranks)
		r.gangFailures[withOwner] = gangFailure{reason, len(ranks)}
		for i := range decisions {
			decisions[i].Reason = reason
		}
		return false
	}

	r.gangsChecked++
	cause := decisions[0].Reason
	reason := r.explainGangPlaces(cause.Code, reservedPlaces, len(ranks), fitting)
	if cause.Code == CodeGangUnreachable {
		reason.Message += "; " + cause.Message
		reason.Summary = cause.shortText()
	}

	// If the user's own runs are in the way, the places only block that user's other runs.
	goesFirst := r.markOwnPlace(ranks[0].User, reservedPlaces...)
	for i := range decisions {
		decisions[i].Reason = reason
		decisions[i].HasReservedPlace = goesFirst
	}

	r.impose(reservedPlaces...)
	return true
}

// explainGangPlaces returns a reason that names the reserved nodes and the latest start.
func (r *round) explainGangPlaces(code Code, reservedPlaces []*reservedPlace, size, fitting int) *Reason {
	var names []string
	for _, res := range reservedPlaces {
		names = append(names, res.unreserved.info.Name)
	}

	const maxNames = 4
	if omitted := len(names) - maxNames; omitted > 0 {
		names = append(names[:maxNames], fmt.Sprintf("%d more", omitted))
	}

	text := fmt.Sprintf("waiting for resources for %d ranks: capacity reserved on %s", size, strings.Join(names, ", "))
	startsBy := ""
	if e := reservedPlaces[0].earliest; e.start.After(r.now) {
		startsBy = " (starts by " + words.Time(e.start) + ")"
	}
	return &Reason{
		Code:    code,
		Message: fmt.Sprintf("%s%s; room for %d now", text, startsBy, fitting),
		Summary: text + startsBy,
	}
}

// placesForSlots returns one reserved place for each node that has slots. The ranks start together, so all the places
// get the same start.
func (r *round) placesForSlots(slots []gangSlot) (reservedPlaces []*reservedPlace) {
	start := commonStartOfSlots(slots)

	// A node's last slot covers all of its ranks, so go backward and use the first slot that turns up for each node.
	for i := range slices.Backward(slots) {
		s := &slots[i]
		if placeAt(reservedPlaces, s.node) != nil {
			continue
		}

		e := *s.earliest // copy it, because the node caches the original
		e.start = start
		s.earliest = &e
		reservedPlaces = append(reservedPlaces, &reservedPlace{
			request:    s.demand.request,
			nodeIndex:  s.node,
			unreserved: r.nodes[s.node].clone(),
			earliest:   &e,
			milli:      s.demand.milli,
			spare:      e.remaining,
			isGang:     true,
		})
	}

	slices.SortFunc(reservedPlaces, func(a, b *reservedPlace) int { return cmp.Compare(a.nodeIndex, b.nodeIndex) })
	return reservedPlaces
}

// commonStartOfSlots returns the latest start of any slot, or zero (unknown) if any slot's start is unknown.
func commonStartOfSlots(slots []gangSlot) (start time.Time) {
	for _, s := range slices.Backward(slots) {
		if s.earliest.start.IsZero() {
			return time.Time{}
		}
		if s.earliest.start.After(start) {
			start = s.earliest.start
		}
	}
	return start
}
