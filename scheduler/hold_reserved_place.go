package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
)

// reservedPlace keeps part of a node free for a run that doesn't fit anywhere yet. Without it, smaller runs would take
// everything that frees up, and the run would wait forever. While the place is in effect ("imposed"), runs further back
// in the queue see the node without those resources. A place is only reserved if the runs in the way (its blockers) are
// expected to finish soon. hold_backfill.go decides which other runs may use the place in the meantime.
//
// Don't confuse it with model.Reservation, which an admin creates (calendar.go).
type reservedPlace struct {
	request    *Request       // the waiting run's request
	nodeIndex  int            // index into round.nodes
	unreserved nodeState      // the node as it is without the reserved place
	earliest   *earliestStart // when the run can start, and on which devices
	milli      int            // thousandths of each reserved device

	// spare is what will still be free on the node once the waiting run has started. Runs with no known end may use it.
	spare fit.Capacity

	// isOwn is true if the run is waiting for its own user's runs. The place then only blocks that user's other runs.
	isOwn  bool
	isGang bool
}

// reserve tries to reserve a place for a run that doesn't fit anywhere yet. reason is why the run doesn't fit. There
// are three outcomes:
//   - A place is reserved: ok is true, and the decision tells the run to wait for it.
//   - The run would exceed a limit at that place: nothing is reserved, ok is true, and the decision names the limit.
//   - No place can be reserved: ok is false, and only decision.Expected may be set.
func (r *round) reserve(d *demand, reason *Reason) (decision Decision, ok bool) {
	res := r.findPlaceToReserve(d)
	if res == nil {
		return decision, false
	}

	// Check the limits as if the run were starting at the place.
	placed := r.admit(newDecision(d, &res.unreserved, res.earliest.expected))
	if exceedsLimit := placed.Reason != nil; exceedsLimit {
		return placed, true
	}

	expected := &model.ExpectedPlace{Place: model.Place{Node: placed.Node, Devices: placed.Devices}}
	if !allEndSoon(res.earliest.blockers, d.request, r.now) {
		r.failedSearches++
		return Decision{Expected: expected}, false
	}

	r.impose(res)
	if start := res.earliest.start; start.After(r.now) {
		expected.StartsBy = start
	}

	waiting := Decision{Run: placed.Run, Reason: reason, Expected: expected}
	if res.holdsNoGPU(d) {
		return waiting, true // nothing sits idle for the run, so it keeps its reason and its position in the queue
	}

	// HasReservedPlace moves the run ahead in the queue. markOwnPlace decides that, and also sets res.isOwn.
	waiting.HasReservedPlace = r.markOwnPlace(d.request.User, res)
	waiting.Reason = res.reason(d, r.now)
	if d.request.volume.fitsOnOtherNode {
		waiting.Reason = reason // the original reason offers to move the volume, which is more useful
	}
	return waiting, true
}

// maxReservedPlaces returns how many runs may have a reserved place: one per four nodes, but at least 1 and at most 4.
// On average, half of a reserved node sits idle, so reserving a place for every run in a long queue would stall the
// cluster.
func maxReservedPlaces(nodes int) int { return min(4, max(1, nodes/4)) }

// maxFailedSearches limits how many times a round searches every node for a place without reserving one. If the active
// runs have no known end, each distinct request in the queue would cause such a search.
const maxFailedSearches = 64

// findPlaceToReserve returns the best place to reserve for a run that doesn't fit anywhere yet. It returns nil if there
// is none, or if too many runs already have one. The caller must check that the blockers will finish soon.
func (r *round) findPlaceToReserve(d *demand) *reservedPlace {
	if len(r.reservedPlaces) >= maxReservedPlaces(len(r.nodes)) {
		return nil
	}
	if r.failedSearches >= maxFailedSearches && !d.request.HasReservedPlace { // a run that had a place may keep it
		return nil
	}

	// Find the best start overall, and the start on the run's home, the node with its volume.
	var bestNode, homeNode int
	var best, home *earliestStart
	for i := range r.nodes {
		n := &r.nodes[i]
		alreadyReserved := r.reservedPlaceOn(n) != nil // a node has at most one place
		if alreadyReserved || !n.isBlockedByRunsOnly(d) {
			continue
		}

		e := r.earliestStartOn(n, d)
		if e == nil {
			continue
		}

		e = r.ignorePreemptibleOnOwnPlace(n, d, e) // keeps an own place (isOwn) from moving back and forth
		if best == nil || r.isLikelySooner(e, best, d.request) {
			bestNode = i
			best = e
		}

		if n.info.ID == d.request.Node {
			homeNode = i
			home = e
		}
	}

	// Starting anywhere else means moving the volume, so home can win even if it's later.
	if home != nil && r.isWorthStaying(home, best, d.request) {
		bestNode = homeNode
		best = home
	}

	if best == nil {
		return nil
	}

	return &reservedPlace{
		request:    d.request,
		nodeIndex:  bestNode,
		unreserved: r.nodes[bestNode].clone(),
		earliest:   best,
		milli:      d.milli,
		spare:      best.remaining,
	}
}

// reservedPlaceOn returns the reserved place on node n, or nil if there is none.
func (r *round) reservedPlaceOn(n *nodeState) *reservedPlace {
	return placeAt(r.reservedPlaces, n.index)
}

func placeAt(reservedPlaces []*reservedPlace, node int) *reservedPlace {
	for _, res := range reservedPlaces {
		if res.nodeIndex == node {
			return res
		}
	}
	return nil
}

// applyReservedPlace rebuilds the node that other runs see by subtracting the place from res.unreserved.
func (r *round) applyReservedPlace(res *reservedPlace) {
	n := res.unreserved.clone()
	for _, i := range res.earliest.reserved {
		n.devices[i].heldMilli += res.milli
	}
	n.holdBack(res.earliest, res.spare)
	n.updateTotals()
	r.nodes[res.nodeIndex] = n
	r.markChanged(&r.nodes[res.nodeIndex])
}

// findBlockingPlace returns a reserved place without which the run would fit on that node, or nil if there is none.
// Among several, it picks the one with the highest node index.
func (r *round) findBlockingPlace(d *demand) (blocking *reservedPlace) {
	for _, res := range r.reservedPlaces {
		if d.fitsOn(&res.unreserved) && (blocking == nil || res.nodeIndex > blocking.nodeIndex) {
			blocking = res
		}
	}
	return blocking
}

// holdsNoGPU reports whether the place keeps no GPU idle, because the run needs just one and the one it's expected to
// get is fully in use.
func (res *reservedPlace) holdsNoGPU(d *demand) bool {
	e := res.earliest
	needsOneGPU := d.count == 1
	noneFree := e.free.devices == 0
	return needsOneGPU && noneFree && !res.unreserved.isPartlyFree(e.expected[0])
}

// reasonForOthers returns the reason for another run that has to wait because of this place. It doesn't name the run
// that holds the place, which may be in another workspace. delay is the other run's Request.delay.
func (res *reservedPlace) reasonForOthers(now time.Time, delay time.Duration) *Reason {
	text := fmt.Sprintf("waiting in line: %s is reserved for a run ahead in the queue", res.unreserved.info.Name)
	reason := &Reason{Code: CodeWaitingForTurn, Message: text, Summary: text}
	if res.earliest.start.IsZero() {
		reason.Message += ". This run could start there now if you set --max-duration"
		return reason
	}

	if deadline := res.earliest.start.Add(-delay); deadline.After(now) {
		reason.Message += ". This run could start there now if you set --max-duration so that it ends before " +
			words.Time(deadline)
	}
	return reason
}

// reason returns the reason for the run that holds the place. It names the node, the missing resource and the latest
// start.
func (res *reservedPlace) reason(d *demand, now time.Time) *Reason {
	code, needed, free := d.missing(res.earliest.needs, &res.earliest.free)
	verb := "is"
	if d.request.Run == "" { // a dry run
		verb = "would be"
	}

	var notes []string
	isBeingTested := func(i int) bool { return res.unreserved.info.Devices[i].IsBeingTested() }
	if slices.ContainsFunc(res.earliest.expected, isBeingTested) {
		notes = append(notes, "GPU health check in progress")
	}
	if start := res.earliest.start; start.After(now) {
		notes = append(notes, "starts by "+words.Time(start))
	}

	text := fmt.Sprintf("waiting for %s on %s, which %s reserved for this run", needed, res.unreserved.info.Name, verb)
	if len(notes) == 0 {
		return &Reason{Code: code, Message: text + free, Summary: text}
	}

	return &Reason{
		Code:    code,
		Message: text + " (" + strings.Join(notes, ", ") + ")" + free,
		Summary: text + " (" + notes[0] + ")",
	}
}

// missing describes the first resource that the node is short of. It returns the code, the amount needed, such as
// "2 GPUs", and the amount free, such as "; 1 free now".
func (d *demand) missing(wanted fit.Capacity, free *freeResources) (code Code, neededText, freeText string) {
	switch {
	case free.devices < int64(d.count):
		return CodeWaitingForGPU, describeGPURequest(d), fmt.Sprintf("; %d free now", free.devices)
	case free.cpu < wanted.CPUMilli:
		return CodeWaitingForCPU, words.Cores(wanted.CPUMilli), "; " + words.Cores(free.cpu) + " free now"
	case free.memory < wanted.MemoryMiB:
		return CodeWaitingForMemory, memory(wanted.MemoryMiB), "; " + words.Size(free.memory) + " free now"
	}
	return CodeWaitingForStorage, storage(wanted.StorageMiB), ""
}
