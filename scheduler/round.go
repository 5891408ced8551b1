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

// round is one pass over the queue: it places requests one after another. A place is a node with the devices that a run
// gets there. For the first requests that don't fit, the round reserves a place. A round reads one snapshot of the
// state, and changes only its working copies of the nodes.
//
// A request goes through placeNext, placeWithinLimits, place and findPlace. Dry runs and explanations enter at place.
type round struct {
	view   state.View
	now    time.Time
	nodes  []nodeState // with the placements and reserved places of the round so far
	scores *score.Scorer
	// allocationsOn returns the runs that were on a node before the round. The caller may change the slice.
	allocationsOn func(*nodeState) []allocation
	simulated     bool       // the nodes are in a future state, so the state can't check a place
	cachedRun     *model.Run // see runOf

	calendar         roundCalendar       // reservations of GPUs for a period
	keptPlaces       []*keptPlace        // places of ended runs, kept for their restarts
	restartDecisions map[string]Decision // by run: the decisions of placeRestart

	// The placements and reserved places of the round so far.
	reservedPlaces  []*reservedPlace
	ownPlaces       map[string][]*reservedPlace        // by user: places that block only this user's other runs
	placed          map[state.RunScope]state.RunTotals // totals of the runs with a place or a reserved place
	started         map[string][]Decision              // by node: the runs with a place
	runsAhead       []*Request                         // the first runs that wait for resources
	changedNodes    []string                           // ids of the nodes of changed nodes
	gangDecisions   map[string]Decision                // by run; for gangs that the round has already handled
	gangsChecked    int                                // number of gangs for which the round tried to reserve places
	keptOffPriority int                                // the highest priority of a run that only a reserved place keeps waiting
	failedSearches  int                                // searches of all nodes that have reserved nothing
	preemptions     preemptions                        // borrowed GPUs that waiting runs take back
	limitRooms      limitRooms                         // parts of GPU limits that are kept for large runs

	// Caches of refusals. A refused request stays refused during a round, since nodes only fill up.
	unplaceable    map[Request]refusal   // by refusalKey: requests that fit on no node
	deniedRequests map[denialKey]*Reason // requests, with workspace and user, that fit but exceed a limit
	limitReasons   map[limitKey]*Reason  // for runs that exceed a limit together with placed; nil: no limit
	gangFailures   map[gangShape]gangFailure

	blockedRequests map[Request]bool // requests for which the runs in the way are known
}

// refusal says why a request fits on no node. An equal request that has waited longer may still get a reserved place.
type refusal struct {
	reason *Reason
	waited time.Duration
}

// denialKey has the properties of a run that decide whether admission (the check of limits and budgets) denies the run
// at a place.
type denialKey struct {
	Request
	kind  model.RunKind
	array string
}

// limitKey has the properties of a run that decide whether the run exceeds a limit on concurrent runs or GPUs.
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
		keptOffPriority:  model.MinPriority,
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

	r.limitRooms = limitRooms{round: r, shortfalls: map[shortfallKey]*state.GPUShortfall{}}
	r.initCalendar()
	return r
}

// runOf returns the run of a request; nil for a dry run. It keeps the result, for which several rules ask in turn.
func (r *round) runOf(request *Request) *model.Run {
	if r.cachedRun == nil || r.cachedRun.ID != request.Run {
		r.cachedRun = r.view.Run(request.Run)
	}
	return r.cachedRun
}

// placeNext places the next run of the queue. A run that will exceed a limit as soon as the
// earlier runs have started gets neither a place nor a reserved place.
func (r *round) placeNext(request *Request) Decision {
	// Runs that fit on the GPUs of their own reservation were placed before all other runs.
	if decision, ok := r.calendar.holders[request.Run]; ok {
		return decision
	}
	if decision, ok := r.placeRestart(request); ok {
		return decision
	}

	decision := r.placeWithinLimits(request)
	if decision.Node != "" {
		decision.IsBackfill = decision.IsBackfill || r.limitRooms.isBackfill(*request)
		r.started[decision.Node] = append(r.started[decision.Node], decision)
	}
	return r.withMoveObstacle(request, withConfinement(request, decision))
}

func (r *round) placeWithinLimits(request *Request) Decision {
	if reason := r.checkClaimedBudget(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}
	if decision, ok := r.preemptUnderLimit(request); ok {
		return decision
	}
	if reason := r.limitRooms.waitForRoom(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}
	if request.Gang != "" {
		return r.placeRank(request)
	}

	if reason := r.checkLimits(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	key := denialKey{Request: request.fitKey()}
	if run := r.runOf(request); run != nil {
		key.kind, key.array = run.Kind, cmp.Or(run.Array, run.BudgetID())
	}

	key.Workspace = request.Workspace
	key.User = request.User
	if reason := r.deniedRequests[key]; reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	decision := r.place(request)
	switch {
	case decision.Node != "", decision.HasReservedPlace:
		r.countPlaced(request.Workspace, request.User, &request.Resources, 1)
		r.useGuarantee(request, &decision)
	case model.Code(decision.Reason.Code).IsAdmission():
		r.deniedRequests[key] = decision.Reason
	}
	return decision
}

// place decides about a run. If the run waits because of a reservation, the reason names the reservation.
func (r *round) place(request *Request) Decision {
	if decision, ok := r.calendar.holders[request.Run]; ok {
		return decision
	}
	if decision, ok := r.placeRestart(request); ok {
		return decision
	}
	if request.Gang != "" {
		return r.placeRank(request)
	}

	request = r.decideOwnMove(request)
	decision := r.findPlace(request)
	r.addRunAhead(request, &decision)
	if len(r.calendar.nodes) == 0 || decision.Reason == nil || decision.Preparation.Node != "" {
		return decision
	}

	// A run that waits for its turn would fit now, so no reservation is the cause.
	if code := decision.Reason.Code; code != CodeWaitingForReservation && !slices.Contains(shortfallWaits, code) {
		return decision
	}

	key := request.fitKey()
	reason, known := r.calendar.reasons[key]
	if !known {
		reason = cmp.Or(r.explainOwnReservation(request), r.explainReservation(newDemand(request)))
		r.calendar.reasons[key] = reason
	}

	decision.Reason = cmp.Or(reason, decision.Reason)
	return decision
}

// findPlace tries, in this order: free resources, reserved resources (backfill), stopping other runs (preempt.go),
// and a new reserved place.
func (r *round) findPlace(request *Request) Decision {
	if reason := r.limitRooms.checkKept(request); reason != nil {
		return Decision{Run: request.Run, Reason: reason}
	}

	waited := request.waited(r.now)
	if known, ok := r.unplaceable[r.refusalKey(request)]; ok && waited <= known.waited && !r.canPreempt(request, 1) {
		return r.refuse(request, known.reason)
	}

	liftOwnPlaces := r.imposeOwnPlaces(request.User)
	defer liftOwnPlaces()

	d := newDemand(request)
	if decision, ok := r.placeOnFree(d); ok {
		if decision.Reason.isOfBudget() {
			if decisions := r.preemptionBudget([]Request{*request}); decisions != nil {
				return decisions[0]
			}
		}
		return decision
	}

	decision, ok := r.backfill(d)
	if ok {
		return decision
	}
	if decisions := r.preempt([]Request{*request}, false); decisions != nil {
		return decisions[0]
	}

	reason := r.explain(d)
	expected := (*model.ExpectedPlace)(nil)
	if !reason.Final() {
		decision, ok = r.reserve(d, reason)
		if ok {
			return decision
		}
		expected = decision.Expected
		if blocking := r.findBlockingPlace(d); blocking != nil {
			reason = blocking.reasonForOthers(r.now, request.delay)
			r.keptOffPriority = max(r.keptOffPriority, request.Priority)
		}
	}

	r.unplaceable[r.refusalKey(request)] = refusal{reason, waited}
	decision = r.refuse(request, reason)
	decision.Expected = expected
	return decision
}

// placeOnFree places a run on resources that are neither used nor reserved. ok is false if the run fits on no node.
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

// countPlaced counts equal runs that got places or reserved places.
func (r *round) countPlaced(workspace, user string, each *model.Resources, runs int) {
	addTotals(r.placed, workspace, user, each, runs)
	clear(r.limitReasons)
}

// addTotals adds equal runs of a user to the totals that limits are checked against. runs may be negative.
func addTotals(all map[state.RunScope]state.RunTotals, workspace, user string, each *model.Resources, runs int) {
	for _, scope := range state.ScopesOf(workspace, user) {
		totals := all[scope]
		totals.Add(each, int64(runs))
		all[scope] = totals
	}
}

// checkLimits returns a reason if a run would exceed a limit together with the runs that the round has placed.
func (r *round) checkLimits(request *Request) *Reason {
	if len(r.placed) == 0 || request.calendarInput.confined {
		return nil
	}

	key := limitKey{request.Workspace, request.User, state.ResourceTotalsOf(&request.Resources).GPUMilli}
	reason, known := r.limitReasons[key]
	if !known {
		if r.view.WouldExceedLimits(request.Workspace, request.User, &request.Resources, r.placed) {
			reason = &Reason{
				Code:    CodeWaitingForTurn,
				Message: "waiting behind earlier runs, which will use up the limit on GPUs or concurrent runs",
			}
		}
		r.limitReasons[key] = reason
	}
	return reason
}

// refuse returns the decision that a run waits, with the advice for the run's instance in the message.
func (r *round) refuse(request *Request, reason *Reason) Decision {
	if reason.AdviceFormat != "" {
		if run := r.runOf(request); run != nil && r.view.Instance(run.Instance) != nil {
			advised := *reason
			advised.Message = reason.Message + fmt.Sprintf(reason.AdviceFormat, r.view.Instance(run.Instance).Name)
			advised.AdviceFormat = ""
			reason = &advised
		}
	}
	return Decision{Run: request.Run, Reason: reason}
}

// explain returns why a run fits on no node. Reserved places count as free: otherwise the reason for a run
// that waits for cores would be the GPUs that are reserved for other runs.
func (r *round) explain(d *demand) *Reason {
	swap := func() {
		for _, res := range r.reservedPlaces {
			r.nodes[res.nodeIndex], res.unreserved = res.unreserved, r.nodes[res.nodeIndex]
		}
	}
	swap()
	defer swap()
	return explain(r.nodes, d)
}

// allocate gives devices of a node to a run.
func (r *round) allocate(n *nodeState, d *demand, chosen []int) {
	n.allocate(d, chosen)
	r.markChanged(n)
	if res := r.reservedPlaceOn(n); res != nil {
		res.unreserved.allocate(d, chosen)
		res.spare = res.spare.Minus(d.addsTo(n))
		if res.earliest.usesRestOnly {
			res.spare = res.spare.Plus(d.ofGPUPart(n))
		}
		r.applyReservedPlace(res)
	}
}

// changeNode changes a node so that the change stays when the reserved place of the node is removed.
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

// markChanged must be called after each change of a node.
func (r *round) markChanged(n *nodeState) {
	n.forecast = nil
	r.changedNodes = append(r.changedNodes, n.info.ID)
	r.scores.MarkChanged(n.index)
}

// admit checks limits and budgets for the node and devices of a decision; the price of a run depends on them.
// If the run would exceed a limit, admit returns a decision with only that reason. Otherwise it returns d.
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
