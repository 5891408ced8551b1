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

// The ranks of a gang start together. If only some ranks fit now, the round (one pass over the queue) keeps resources
// free on several nodes until all fit. gang_slots.go finds a slot (a node and an earliest start) for each rank; the
// slots of one node become one reserved place.

// reserveGang reserves resources for all ranks of a gang. fitting is the number of ranks that fit now. It returns false
// if it reserves nothing. Only one gang has reserved places at a time. reserveGang updates the reasons in decisions: they
// say how long the gang waits at most, or which limit it would exceed.
func (r *round) reserveGang(ranks []*model.Run, decisions []Decision, fitting int) bool {
	if r.gangsChecked >= maxGangsChecked || slices.ContainsFunc(r.reservedPlaces, func(res *reservedPlace) bool { return res.isGang }) {
		return false
	}

	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		r.gangsChecked++
		return false
	}

	reservedPlaces := r.placesForSlots(slots)
	expected := make([]Decision, len(slots))
	for i := range slots {
		s := &slots[i]
		expected[i] = s.expectedDecision(placeAt(reservedPlaces, s.node))
		expected[i].Run = ranks[s.rank].ID
	}

	if reason := r.checkGangAdmission(expected, true); reason != nil {
		// Remember the refusal for equal gangs of the same user later in the queue.
		withOwner, _ := r.gangShapes(ranks)
		r.gangFailures[withOwner] = gangFailure{reason, len(ranks)}
		for i := range decisions {
			decisions[i].Reason = reason
		}
		return false
	}

	r.gangsChecked++
	reason := r.explainGangPlaces(decisions[0].Reason.Code, reservedPlaces, len(ranks), fitting)

	// If the user's own runs are in the way, the places are reserved only against the other runs of this user. goesFirst
	// says whether the gang comes before the runs without a reserved place.
	goesFirst := r.markOwnPlace(ranks[0].User, reservedPlaces...)
	if cause := decisions[0].Reason; cause.Code == CodeGangUnreachable {
		reason.Message, reason.Summary = reason.Message+"; "+cause.Message, cmp.Or(cause.Summary, cause.Message)
	}

	for i := range decisions {
		decisions[i].Reason = reason
		decisions[i].HasReservedPlace = goesFirst
	}

	r.impose(reservedPlaces...)
	return true
}

// maxGangsChecked is the number of gangs for which a round tries to reserve places. On many
// nodes that takes long.
const maxGangsChecked = 8

// explainGangPlaces names the reserved nodes, and the latest start.
func (r *round) explainGangPlaces(code Code, reservedPlaces []*reservedPlace, size, fitting int) *Reason {
	var names []string
	for _, res := range reservedPlaces {
		names = append(names, res.unreserved.info.Name)
	}

	const maxNames = 4
	if more := len(names) - maxNames; more > 0 {
		names = append(names[:maxNames], fmt.Sprintf("%d more", more))
	}

	text := fmt.Sprintf("waiting for resources for %d ranks: capacity reserved on %s", size, strings.Join(names, ", "))
	end := ""
	if e := reservedPlaces[0].earliest; e.start.After(r.now) {
		end = " (starts by " + words.Time(e.start) + ")"
	}
	return &Reason{Code: code, Message: fmt.Sprintf("%s%s; room for %d now", text, end, fitting), Summary: text + end}
}

// placesForSlots returns one reserved place for each node with slots. All these places get the latest start time of
// any slot.
func (r *round) placesForSlots(slots []gangSlot) (reservedPlaces []*reservedPlace) {
	start := time.Time{}
	known := true
	for i := range slices.Backward(slots) {
		s := &slots[i]
		known = known && !s.earliest.start.IsZero()
		if s.earliest.start.After(start) {
			start = s.earliest.start
		}
		if placeAt(reservedPlaces, s.node) != nil {
			continue // the last slot of a node has the sum of all ranks there
		}

		e := *s.earliest // a copy, because the node has the original in a cache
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

	if !known {
		start = time.Time{}
	}

	for _, res := range reservedPlaces {
		res.earliest.start = start
	}

	slices.SortFunc(reservedPlaces, func(a, b *reservedPlace) int { return cmp.Compare(a.nodeIndex, b.nodeIndex) })
	return reservedPlaces
}
