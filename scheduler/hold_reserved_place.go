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

// reservedPlace keeps resources of a node free for a run that fits nowhere now. Otherwise smaller runs would take
// everything that becomes free, and the run would wait forever. While the place is in force ("imposed"), later runs of
// the round (one pass over the queue) see the node without these resources. A place is reserved only if the runs in the
// way end soon. hold_backfill.go says which other runs may use the place. The model.Reservation of an admin is something else
// (calendar.go).
type reservedPlace struct {
	request    *Request  // of the waiting run
	nodeIndex  int       // in round.nodes
	unreserved nodeState // the node without the reserved place
	earliest   *earliestStart
	milli      int // thousandths of each reserved device
	// spare is the capacity that runs without a known end may use: what will be free on the node after the waiting run
	// has started.
	spare  fit.Capacity
	isOwn  bool // the place blocks only runs of the same user, because that user's runs are in the way
	isGang bool
}

// reserve reserves a place for a run that fits nowhere now. ok is false if no place can be reserved; the decision then
// has only the expected place, if this place is known. If the run would exceed a limit at the place, nothing is
// reserved, and the decision has the limit as its reason.
func (r *round) reserve(d *demand, reason *Reason) (decision Decision, ok bool) {
	res := r.findPlaceToReserve(d)
	if res == nil {
		return decision, false
	}

	decision = r.admit(newDecision(d, &res.unreserved, res.earliest.expected))
	if decision.Reason != nil {
		return decision, true
	}

	expected := &model.ExpectedPlace{Place: model.Place{Node: decision.Node, Devices: decision.Devices}}
	if !allEndSoon(res.earliest.blockers, d.request, r.now) {
		r.failedSearches++
		return Decision{Expected: expected}, false
	}

	r.impose(res)
	if start := res.earliest.start; start.After(r.now) {
		expected.StartsBy = start
	}
	if res.holdsNoGPU(d) {
		return Decision{Run: decision.Run, Reason: reason, Expected: expected}, true
	}

	goesFirst := r.markOwnPlace(d.request.User, res)
	waiting := Decision{
		Run:              decision.Run,
		HasReservedPlace: goesFirst,
		Reason:           res.reason(d, r.now),
		Expected:         expected,
	}

	if d.request.volume.hasFreeNode {
		waiting.Reason = reason
	}
	return waiting, true
}

// maxReservedPlaces returns how many runs may have a reserved place: one for each four nodes, at least 1 and at most 4.
// While a node is reserved, on average half of it stays idle. With a reserved place for each waiting run, a long queue
// would stop the cluster.
func maxReservedPlaces(nodes int) int { return min(4, max(1, nodes/4)) }

// maxFailedSearches limits how often a round searches all nodes for a place and then reserves nothing. If the active runs
// have no known end, each different request in the queue would cause such a search.
const maxFailedSearches = 64

// findPlaceToReserve returns the best place to reserve for a run that fits nowhere now; nil: there is none, or too many
// runs have a reserved place. The caller must check whether the runs in the way end soon.
func (r *round) findPlaceToReserve(d *demand) *reservedPlace {
	if len(r.reservedPlaces) >= maxReservedPlaces(len(r.nodes)) || r.failedSearches >= maxFailedSearches && !d.request.HasReservedPlace {
		return nil
	}

	var bestNode, homeNode int
	var best, home *earliestStart
	for i := range r.nodes {
		n := &r.nodes[i]
		if r.reservedPlaceOn(n) != nil || !n.isBlockedByRunsOnly(d) {
			continue
		}

		e := r.earliestStartOn(n, d)
		if e == nil {
			continue
		}

		e = r.ignorePreemptibleOnOwnPlace(n, d, e)
		if best == nil || r.isLikelySooner(e, best, d.request) {
			bestNode = i
			best = e
		}

		if n.info.ID == d.request.Node {
			homeNode = i
			home = e
		}
	}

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

// reservedPlaceOn returns the reserved place on a node, or nil.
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

// applyReservedPlace removes the reserved part from the node that other runs see.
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

// findBlockingPlace returns a reserved place that alone keeps a run off a node; nil: no reserved place blocks the run.
func (r *round) findBlockingPlace(d *demand) (blocking *reservedPlace) {
	for _, res := range r.reservedPlaces {
		if d.fitsOn(&res.unreserved) && (blocking == nil || res.nodeIndex > blocking.nodeIndex) {
			blocking = res
		}
	}
	return blocking
}

// holdsNoGPU reports whether the place keeps no GPU idle: the run needs one GPU, and the GPU that it expects is fully
// used.
func (res *reservedPlace) holdsNoGPU(d *demand) bool {
	e := res.earliest
	return d.count == 1 && e.free.devices == 0 && !res.unreserved.hasRoom(e.expected[0], 1)
}

// reasonForOthers returns the reason of another run that the reserved place keeps waiting. The reason doesn't name the
// run with the reserved place, which may be in another workspace. delay is Request.delay of the other run.
func (res *reservedPlace) reasonForOthers(now time.Time, delay time.Duration) *Reason {
	text := fmt.Sprintf("waiting in line: %s is reserved for a run ahead in the queue", res.unreserved.info.Name)
	reason := &Reason{Code: CodeWaitingForTurn, Message: text, Summary: text}
	if start := res.earliest.start; start.IsZero() {
		reason.Message += ". This run could start there now if you set --max-duration"
	} else if start = start.Add(-delay); start.After(now) {
		reason.Message += ". This run could start there now if you set --max-duration so that it ends before " + words.Time(start)
	}
	return reason
}

// reason returns the message for the owner of the run: the reserved node, the missing resource, and the
// latest start.
func (res *reservedPlace) reason(d *demand, now time.Time) *Reason {
	code, needed, free := d.missing(res.earliest.needs, &res.earliest.free)
	is := "is"
	if d.request.Run == "" { // a dry run
		is = "would be"
	}

	var notes []string
	if slices.ContainsFunc(res.earliest.expected, func(i int) bool { return res.unreserved.info.Devices[i].IsBeingTested() }) {
		notes = append(notes, "GPU health check in progress")
	}
	if start := res.earliest.start; start.After(now) {
		notes = append(notes, "starts by "+words.Time(start))
	}

	text := fmt.Sprintf("waiting for %s on %s, which %s reserved for this run", needed, res.unreserved.info.Name, is)
	if len(notes) == 0 {
		return &Reason{Code: code, Message: text + free, Summary: text}
	}

	return &Reason{
		Code:    code,
		Message: text + " (" + strings.Join(notes, ", ") + ")" + free,
		Summary: text + " (" + notes[0] + ")",
	}
}

// missing returns the first resource of which a node has too little free: the code, the needed amount,
// such as "2 GPUs", and the free amount, such as "; 1 free now".
func (d *demand) missing(wanted fit.Capacity, free *freeResources) (code Code, needed, now string) {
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
