package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/score"
	"berth/state"
)

// round is one pass over the queue. It places requests one at a time, where a place is a node and the devices that the
// run gets there. A round reads a single snapshot of the state, and only modifies its own copies of the nodes.
//
// Three things can set resources aside:
//   - A reserved place keeps resources free until a waiting run fits. The round makes one for each of the first few
//     requests that don't fit.
//   - A kept place is where a restarting run was before, and can go back to.
//   - A reservation is made by an admin, and is listed in the calendar.
//
// A request goes through these steps, any of which can return the decision:
//  1. placeNext reuses decisions that were made ahead of the queue, and handles restarts.
//  2. placeWithinLimits applies limits and budgets.
//  3. place hands a gang (runs, called ranks, that start together) to placeRank, and a single run to findPlace.
//  4. findPlace searches the nodes.
//
// Dry runs and explanations enter at place.
type round struct {
	view   state.View
	now    time.Time
	nodes  []nodeState // includes the round's placements and reserved places so far
	scores *score.Scorer

	// allocationsOn returns the runs that were on a node before the round. The caller may modify the slice.
	allocationsOn func(*nodeState) []allocation
	// simulated is true if the nodes are in a future state, in which case the real state can't check placements.
	simulated bool
	// cachedRun is the latest result of runOf.
	cachedRun *model.Run

	calendar         roundCalendar       // the GPU reservations that admins have made
	keptPlaces       []*keptPlace        // places that are kept for restarting runs
	restartDecisions map[string]Decision // decisions made by placeRestart, keyed by run ID

	// These fields record what the round has placed and reserved so far.
	reservedPlaces  []*reservedPlace
	ownPlaces       map[string][]*reservedPlace        // places that only block one user's runs, keyed by that user
	placed          map[state.RunScope]state.RunTotals // totals of the runs that got a place or a reserved place
	started         map[string][]Decision              // the runs that got a place, keyed by node ID
	runsAhead       []*Request                         // the first runs in the queue that are waiting for resources
	changedNodes    []string                           // IDs of the nodes that the round has modified
	gangDecisions   map[string]Decision                // decisions for gangs already handled, keyed by run ID
	gangsChecked    int                                // number of gangs for which the round tried to reserve places
	blockedPriority int                                // highest priority among runs blocked only by a reserved place
	failedSearches  int                                // number of searches of every node that reserved nothing
	preemptions     preemptions
	headroom        limitHeadroom // headroom under GPU limits that is kept for large runs

	// These maps cache refusals. A refused request stays refused for the rest of the round, since nodes only fill up.
	unplaceable    map[Request]refusal   // requests that fit on no node, keyed by refusalKey
	deniedRequests map[denialKey]*Reason // requests that fit but exceed a limit or budget
	limitReasons   map[limitKey]*Reason  // results of checkLimits, including nil ones
	gangFailures   map[gangShape]gangFailure

	blockedRequests map[Request]bool // requests whose blockers have already been looked up
}

// refusal records why a request fits on no node, and how long it had waited. An identical request that has waited
// longer may still get a reserved place.
type refusal struct {
	reason *Reason
	waited time.Duration
}

// denialKey holds the properties of a run that decide whether limits and budgets admit it at a place.
type denialKey struct {
	Request
	kind   model.RunKind
	budget string
}

// limitKey holds the properties of a run that decide whether it exceeds a limit on concurrent runs or GPUs.
type limitKey struct {
	workspace, user string
	gpuMilli        int64
}

func newRound(view state.View, now time.Time, nodes []nodeState, scores *score.Scorer) *round {
	r := &round{
		view:             view,
		now:              now,
		nodes:            nodes,
		scores:           scores,
		preemptions:      newPreemptions(),
		restartDecisions: map[string]Decision{},
		blockedPriority:  model.MinPriority,
		allocationsOn:    func(n *nodeState) []allocation { return allocationsOn(view, n, now) },
		started:          map[string][]Decision{},
		ownPlaces:        map[string][]*reservedPlace{},
		blockedRequests:  map[Request]bool{},
		unplaceable:      map[Request]refusal{},
		placed:           map[state.RunScope]state.RunTotals{},
		limitReasons:     map[limitKey]*Reason{},
		deniedRequests:   map[denialKey]*Reason{},
		gangDecisions:    map[string]Decision{},
		gangFailures:     map[gangShape]gangFailure{},
	}

	r.headroom = limitHeadroom{round: r, shortfalls: map[shortfallKey]*state.GPUShortfall{}}
	r.initCalendar()
	return r
}

// runOf returns the run for a request, or nil for a dry run. It caches the result, because several rules look up the
// same run in a row.
func (r *round) runOf(request *Request) *model.Run {
	if r.cachedRun == nil || r.cachedRun.ID != request.Run {
		r.cachedRun = r.view.Run(request.Run)
	}
	return r.cachedRun
}

// placeNext returns the decision for the next run in the queue. A run that will exceed a limit once the earlier runs
// have started gets neither a place nor a reserved place.
func (r *round) placeNext(request *Request) Decision {
	// Runs that fit on the GPUs of their own reservation were placed before all other runs.
	if decision, ok := r.calendar.holderDecisions[request.Run]; ok {
		return decision
	}
	if decision, ok := r.placeRestart(request); ok {
		return decision
	}

	decision := r.placeWithinLimits(request)
	if decision.Node != "" {
		// A backfill borrows what is kept for a waiting run. That can also be headroom under a GPU limit.
		decision.IsBackfill = decision.IsBackfill || r.headroom.isBackfill(*request)
		r.started[decision.Node] = append(r.started[decision.Node], decision)
	}

	// If the run has to wait, extend the reason with what narrows its choices: being confined to the GPUs of its own
	// reservation, or having a volume that can't move.
	decision = withConfinement(request, decision)
	return r.withMoveObstacle(request, decision)
}

// placeWithinLimits applies limits and budgets to a run, and calls place if they allow it.
func (r *round) placeWithinLimits(request *Request) Decision {
	if reason := r.checkClaimedBudget(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}
	if decision, ok := r.preemptUnderLimit(request); ok {
		return decision
	}
	if reason := r.headroom.waitForHeadroom(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}
	if request.Gang != "" {
		return r.placeRank(request)
	}

	if reason := r.checkLimits(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	// Skip the search if an identical run has already been denied.
	key := denialKey{Request: request.fitKey()}
	key.Workspace = request.Workspace
	key.User = request.User
	if run := r.runOf(request); run != nil {
		key.kind = run.Kind
		key.budget = cmp.Or(run.Array, run.BudgetID())
	}
	if reason := r.deniedRequests[key]; reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	decision := r.place(request)
	switch {
	case decision.Node != "" || decision.HasReservedPlace:
		r.countPlaced(request.Workspace, request.User, &request.Resources, 1)
		r.useGuarantee(request, &decision)
	case model.Code(decision.Reason.Code).IsAdmission():
		r.deniedRequests[key] = decision.Reason
	}
	return decision
}

// place returns the decision for a run. If the run has to wait because of a reservation, the reason names that
// reservation. place repeats the first checks of placeNext, because dry runs and explanations call it directly.
func (r *round) place(request *Request) Decision {
	if decision, ok := r.calendar.holderDecisions[request.Run]; ok {
		return decision
	}
	if decision, ok := r.placeRestart(request); ok {
		return decision
	}
	if request.Gang != "" {
		return r.placeRank(request)
	}

	request = r.decideOwnMove(request) // decides whether the run stays on the node that has its volume
	decision := r.findPlace(request)
	r.addRunAhead(request, &decision)
	return r.withReservationReason(request, decision)
}

// withReservationReason replaces a waiting run's reason with one that names an admin's reservation, if that's what the
// run is waiting for. It returns any other decision unchanged.
func (r *round) withReservationReason(request *Request, decision Decision) Decision {
	isPreempting := decision.Preparation.Node != ""
	if len(r.calendar.nodes) == 0 || decision.Reason == nil || isPreempting {
		return decision
	}

	// Only a run that lacks resources can be held up by a reservation. One that is just waiting in line would fit now.
	code := decision.Reason.Code
	lacksResources := code == CodeWaitingForReservation || slices.Contains(shortfallWaits, code)
	if !lacksResources {
		return decision
	}

	key := request.fitKey()
	reason, known := r.calendar.reasons[key]
	if !known {
		reason = cmp.Or(r.explainOwnReservation(request), r.explainReservation(newDemand(request)))
		r.calendar.reasons[key] = reason
	}
	if reason != nil {
		decision.Reason = reason
	}
	return decision
}

// findPlace looks for a place for a single run. In order, it tries using free resources, borrowing reserved resources
// (backfill), preempting other runs, and reserving a new place.
func (r *round) findPlace(request *Request) Decision {
	if reason := r.headroom.checkKept(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	// Reuse the refusal of an identical request, unless this one has waited longer or can preempt.
	waited := request.waited(r.now)
	known, refused := r.unplaceable[r.refusalKey(request)]
	if refused && waited <= known.waited && !r.canPreempt(request, 1) {
		return r.refuse(request, known.reason)
	}

	// Apply the reserved places that only block this user's runs.
	liftOwnPlaces := r.imposeOwnPlaces(request.User)
	defer liftOwnPlaces()

	d := newDemand(request)
	if decision, ok := r.placeOnFree(d); ok {
		// The run fits. If only a budget stands in its way, it may be able to free up money by preempting other runs.
		if decision.Reason.isBudgetDenial() {
			if decisions := r.preemptForBudget([]Request{*request}); decisions != nil {
				return decisions[0]
			}
		}
		return decision
	}

	decision, ok := r.backfill(d)
	if ok {
		return decision
	}
	const overLimit = false // the run lacks capacity, not headroom under a limit
	if decisions := r.preempt([]Request{*request}, overLimit); decisions != nil {
		return decisions[0]
	}

	// The run can't start now. Unless it could never start, try to reserve a place for it.
	reason := r.explain(d)
	var expected *model.ExpectedPlace
	if !reason.Final() {
		decision, ok = r.reserve(d, reason)
		if ok {
			return decision
		}

		expected = decision.Expected
		if blocking := r.findBlockingPlace(d); blocking != nil {
			reason = blocking.reasonForOthers(r.now, request.delay)
			r.blockedPriority = max(r.blockedPriority, request.Priority)
		}
	}

	r.unplaceable[r.refusalKey(request)] = refusal{reason, waited}
	decision = r.refuse(request, reason)
	decision.Expected = expected
	return decision
}

// placeOnFree places a run on resources that are neither used nor reserved. ok reports whether the run fits on some
// node. Even then, the decision can be to wait, such as when a budget denies the run.
func (r *round) placeOnFree(d *demand) (decision Decision, ok bool) {
	n, chosen := findBest(r.nodes, r.scores, d)
	if n == nil {
		return decision, false
	}
	if reason := r.waitForOtherPlace(d, n, chosen); reason != nil {
		return r.refuse(d.request, reason), true
	}

	decision = r.admit(newDecision(d, n, chosen))
	if decision.Reason == nil {
		r.allocate(n, d, chosen)
	}
	return decision, true
}

// countPlaced counts a user's runs toward the limits once they have places or reserved places. runs is their number,
// which may be negative, and each is what every one of them uses.
func (r *round) countPlaced(workspace, user string, each *model.Resources, runs int) {
	addTotals(r.placed, workspace, user, each, runs)
	clear(r.limitReasons)
}

// addTotals adds a user's identical runs to the totals that limits are checked against. runs may be negative.
func addTotals(all map[state.RunScope]state.RunTotals, workspace, user string, each *model.Resources, runs int) {
	for _, scope := range state.ScopesOf(workspace, user) {
		totals := all[scope]
		totals.Add(each, int64(runs))
		all[scope] = totals
	}
}

// checkLimits returns a reason if the run would exceed a limit once the runs placed in this round are counted.
func (r *round) checkLimits(request *Request) *Reason {
	// Limits don't apply to a run that is confined to the GPUs of its own reservation.
	if len(r.placed) == 0 || request.calendarInput.confined {
		return nil
	}

	key := limitKey{request.Workspace, request.User, state.ResourceTotalsOf(&request.Resources).GPUMilli}
	reason, known := r.limitReasons[key]
	if known {
		return reason
	}

	if r.view.WouldExceedLimits(request.Workspace, request.User, &request.Resources, r.placed) {
		reason = &Reason{
			Code:    CodeWaitingForTurn,
			Message: "waiting behind earlier runs, which will use up the limit on GPUs or concurrent runs",
		}
	}
	r.limitReasons[key] = reason
	return reason
}

// refuse returns the decision that the run has to wait. It appends the reason's advice, if any, to the message.
func (r *round) refuse(request *Request, reason *Reason) Decision {
	decision := Decision{Run: request.Run, Reason: reason}
	if reason.AdviceFormat == "" {
		return decision
	}

	run := r.runOf(request)
	if run == nil {
		return decision
	}
	inst := r.view.Instance(run.Instance)
	if inst == nil {
		return decision
	}

	advised := *reason // other runs share the original
	advised.Message += fmt.Sprintf(reason.AdviceFormat, inst.Name)
	advised.AdviceFormat = ""
	decision.Reason = &advised
	return decision
}

// explain returns the reason why a run doesn't fit on any node. It counts reserved places as free. Otherwise, a run
// that is waiting for CPUs would be told that it's waiting for the GPUs reserved for other runs.
func (r *round) explain(d *demand) *Reason {
	// Swap in each node as it is without its reserved place, and swap back afterward.
	swap := func() {
		for _, res := range r.reservedPlaces {
			r.nodes[res.nodeIndex], res.unreserved = res.unreserved, r.nodes[res.nodeIndex]
		}
	}
	swap()
	defer swap()
	return explain(r.nodes, d)
}

// allocate gives the chosen devices of node n to a run, and keeps the node's reserved place up to date.
func (r *round) allocate(n *nodeState, d *demand, chosen []int) {
	n.allocate(d, chosen)
	r.markChanged(n)

	res := r.reservedPlaceOn(n)
	if res == nil {
		return
	}

	// Repeat the allocation on the copy without the reserved place, and then rebuild the node from that copy.
	res.unreserved.allocate(d, chosen)
	res.spare = res.spare.Minus(d.addsTo(n))
	if res.earliest.usesRestOnly {
		// Here, spare never included the capacity that the node sets aside for GPU runs (its GPU part), so whatever
		// this run takes from that part doesn't reduce it.
		res.spare = res.spare.Plus(d.fromGPUPart(n))
	}
	r.applyReservedPlace(res)
}

// changeNode applies change to a node. If the node has a reserved place, the change remains after the place is lifted.
func (r *round) changeNode(index int, change func(*nodeState)) {
	n := &r.nodes[index]
	res := placeAt(r.reservedPlaces, index)
	if res != nil {
		n = &res.unreserved
	}

	change(n)
	n.updateTotals()
	r.markChanged(n)
	if res != nil {
		r.applyReservedPlace(res)
	}
}

// markChanged invalidates what is cached about node n. Call it after every change to a node.
func (r *round) markChanged(n *nodeState) {
	n.forecast = nil
	r.changedNodes = append(r.changedNodes, n.info.ID)
	r.scores.MarkChanged(n.index)
}

// admit checks limits and budgets for a decision's node and devices, which determine the run's price. If the run is
// denied, admit returns a decision that holds only the reason. Otherwise, it returns d.
func (r *round) admit(d Decision) Decision {
	run := r.view.Run(d.Run)
	if run == nil { // a dry run
		return d
	}

	s := state.Suggestion{Node: d.Node, Devices: d.Devices}
	if denial := r.view.CheckAdmission(run, &s, r.now); denial != nil {
		return Decision{Run: d.Run, Reason: &Reason{Code: Code(denial.Code), Message: denial.Message}}
	}
	return d
}
