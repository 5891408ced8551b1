package scheduler

import (
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// simulation predicts when waiting runs will start by playing out the scheduler's future. Each step runs one round (a
// pass over the queue), and the clock then jumps to the next time that something changes. The simulation assumes that
// every run uses its full time limit and that no new runs arrive. It uses the real code for each round, so all the
// rules apply, including backfill, preemption and reserved places.
//
// A "reserved place" is room that a round keeps free for a waiting run. A "reservation" is different: it books GPUs for
// a user in advance, on a node's calendar.
type simulation struct {
	view  state.View
	now   time.Time
	nodes []nodeState

	// runs holds the allocations of each node in nodes. Copies of a simulation share the inner slices, so those must be
	// replaced and never modified.
	runs [][]allocation

	// totals is how the simulation's active runs differ from those in the state, for checking limits.
	totals map[state.RunScope]state.RunTotals

	waiting   []*waitingRun            // in queue order
	decisions []Decision               // buffer that each step reuses
	starts    map[string]time.Time     // predicted starts, keyed by run ID
	places    map[string]expectedPlace // where the runs in starts were placed
	ended     []endedRun               // the runs that ended at the current time
	lastRound *round                   // the round from the latest step
	next      time.Time                // time of the next step, or zero if nothing else will change
	work      int                      // effort spent so far, which maxWork limits
	version   int                      // incremented whenever earlier refusals may stop applying; see equalRuns
}

// waitingRun is a run in a simulation's queue.
type waitingRun struct {
	run     *model.Run
	stored  *model.Run // the run in the state, which differs from run when advice is being tested
	request Request
	reason  *Reason // why it had to wait in the latest step
	group   *equalRuns
}

// equalRuns lets a round skip runs that are sure to be refused. It's shared by the waiting runs in a queue group
// (state.QueueGroupOf) that fit on the same nodes, and remembers the group's latest refusal.
//
// That refusal is valid while version equals simulation.version, which changes with every step, and whenever the round
// places or reserves something.
type equalRuns struct {
	refused *waitingRun // the run that was refused most recently
	reason  *Reason
	version int // simulation.version at the time of the refusal
}

// refusalAppliesTo reports whether the group's latest refusal also applies to w, one of its runs. version is the
// current simulation.version. A run that has a reserved place, or has waited longer than the refused one, may fare
// better.
func (g *equalRuns) refusalAppliesTo(w *waitingRun, version int) bool {
	if g.version != version || w.request.HasReservedPlace {
		return false
	}
	hasWaitedLonger := w.request.WaitsSince.Before(g.refused.request.WaitsSince)
	return !hasWaitedLonger
}

const (
	// maxWork limits how long a simulation takes. One unit is the cost of looking at a waiting run, which is about a
	// microsecond. The limit is enough for a queue of 400 identical runs on a few nodes.
	maxWork = 120_000
	// nodeWork is the cost of looking at a node, in the same unit.
	nodeWork = 4
)

// newSimulation returns a simulation without waiting runs.
func (p *Planner) newSimulation(view state.View, now time.Time) *simulation {
	p.mu.Lock()
	p.cache.update(view, &p.scores)
	s := &simulation{view: view, now: now, nodes: cloneNodes(p.cache.nodes)}
	p.mu.Unlock()

	for i := range s.nodes {
		s.runs = append(s.runs, allocationsOn(view, &s.nodes[i], now))
	}
	return s
}

func cloneNodes(nodes []nodeState) []nodeState {
	clones := make([]nodeState, len(nodes))
	for i := range nodes {
		clones[i] = nodes[i].clone()
	}
	return clones
}

// withQueue returns a copy of s with the given waiting runs. s must not have taken any steps.
func (s *simulation) withQueue(queue []*model.Run) *simulation {
	c := &simulation{
		view:      s.view,
		now:       s.now,
		nodes:     cloneNodes(s.nodes),
		runs:      slices.Clone(s.runs),
		totals:    map[state.RunScope]state.RunTotals{},
		starts:    map[string]time.Time{},
		places:    map[string]expectedPlace{},
		decisions: make([]Decision, len(queue)),
	}

	type groupKey struct {
		queueGroup string
		fit        Request
	}

	groups := map[groupKey]*equalRuns{}
	for _, run := range queue {
		w := &waitingRun{run: run, stored: s.view.Run(run.ID), request: requestAt(s.view, run, s.now)}
		key := groupKey{state.QueueGroupOf(run), w.request.fitKey()}
		if groups[key] == nil {
			groups[key] = new(equalRuns)
		}
		w.group = groups[key]
		c.waiting = append(c.waiting, w)
	}
	return c
}

// newRound returns a round on copies of the simulation's nodes.
func (s *simulation) newRound() *round {
	r := newRound(s.view, s.now, cloneNodes(s.nodes), &score.Scorer{})
	r.simulated = true
	r.allocationsOn = func(n *nodeState) []allocation { return slices.Clone(s.runs[n.index]) }
	maps.Copy(r.placed, s.totals)
	if s.lastRound != nil { // carry over how much of each workspace's guaranteed GPUs is unused
		maps.Copy(r.preemptions.guaranteeLeft, s.lastRound.preemptions.guaranteeLeft)
	}
	return r
}

// run takes steps until the queue is empty, nothing else will change, or isDone returns true for the time of the next
// step. complete is false if it had to stop early because of maxWork. Calling it again continues where it left off.
func (s *simulation) run(isDone func(next time.Time) bool) (complete bool) {
	if s.lastRound == nil { // this is the first call
		s.next = s.step()
	}

	for !s.next.IsZero() && len(s.waiting) > 0 && !isDone(s.next) {
		if s.work > maxWork {
			return false
		}

		if s.next.After(s.now) {
			s.now = s.next
			s.ended = nil
		}

		s.end(func(a *allocation) bool {
			timeIsUp := a.hasEnd() && !a.endsBy.After(s.next)
			return timeIsUp || s.isOnReservedGPU(a.run)
		})
		for i := range s.nodes {
			s.nodes[i].endDrains(s.now)
		}
		s.next = s.step()
	}
	return true
}

// drainEnds yields the devices that are still drained in the simulation and whose drains have an end time.
func (s *simulation) drainEnds(yield func(n *nodeState, device int) bool) {
	for i := range s.nodes {
		n := &s.nodes[i]
		for j := range n.devices {
			if n.devices[j].status&fit.DeviceDrained == 0 || n.info.Devices[j].DrainEnd().IsZero() {
				continue
			}
			if !yield(n, j) {
				return
			}
		}
	}
}

// isOnReservedGPU reports whether run holds a GPU that is now reserved for someone else. Such a run is stopped.
func (s *simulation) isOnReservedGPU(run *model.Run) bool {
	index, _ := findNode(s.nodes, run.Node)
	stop := s.nodes[index].calendar.findStop(run, s.now)
	return !stop.IsZero() && !stop.After(s.now)
}

func (s *simulation) waitingRuns() (runs []*model.Run) {
	for _, w := range s.waiting {
		runs = append(runs, w.run)
	}
	return runs
}

// step runs one round. It returns the time of the next change, or the zero time if nothing will change on its own.
func (s *simulation) step() (next time.Time) {
	r := s.newRound()
	decisions := s.decisions[:len(s.waiting)]
	if len(r.calendar.nodes) > 0 {
		r.placeReservationHolders(s.waitingRuns())
	}

	s.version++
	for i, w := range s.waiting {
		retryAt := w.request.volume.retryAt // zero unless a move of the run's volume has failed
		if retryAt.After(s.now) {
			next = earlierTime(next, retryAt)
		} else if !retryAt.IsZero() {
			// The failed volume move can be retried now, so the run may fit on more nodes than the rest of its group.
			w.request.volume = requestAt(s.view, w.run, s.now).volume
			w.group = new(equalRuns)
		}
		decisions[i] = s.decide(r, w)
	}

	// Each distinct request or gang that didn't fit has cost one more scan of the nodes.
	s.lastRound = r
	nodeScans := 1 + len(r.unplaceable) + len(r.gangFailures)
	s.work += len(s.waiting) + nodeWork*len(s.nodes)*nodeScans

	// Stop the runs that this round has preempted. That may free more than was needed, so step again right away.
	preempted := s.end(func(a *allocation) bool { return r.preemptions.victims[a.run.ID] })
	if preempted {
		next = s.now
	}

	s.startPlacedRuns(decisions)
	return earlierTime(next, s.nextChange())
}

// startPlacedRuns starts the runs that got a place, and keeps the rest in the queue. decisions has an entry for each
// run in s.waiting.
func (s *simulation) startPlacedRuns(decisions []Decision) {
	stillWaiting := s.waiting[:0]
	for i, w := range s.waiting {
		d := &decisions[i]
		switch {
		case d.Node != "":
			s.start(w, model.Place{Node: d.Node, Devices: d.Devices}, s.now, d)
		case d.Reason.Code == CodeWaitingForBorrowedGPUs && d.Expected != nil: // starts once the preempted runs stop
			s.start(w, d.Expected.Place, laterTime(s.now, d.Expected.StartsBy), d)
		default:
			w.reason = d.Reason
			w.request.HasReservedPlace = d.HasReservedPlace
			stillWaiting = append(stillWaiting, w)
		}
	}
	s.waiting = stillWaiting
}

// decide is like round.placeNext, with a shortcut for identical runs. Without it, a simulation would take time
// quadratic in the length of the queue.
func (s *simulation) decide(r *round, w *waitingRun) Decision {
	if w.group.refusalAppliesTo(w, s.version) {
		d := Decision{Run: w.run.ID, Reason: w.group.reason}
		r.addRunAhead(&w.request, &d)
		return d
	}

	r.cachedRun = w.stored // saves the round a lookup
	d := r.placeNext(&w.request)
	isPlacedOrPreempting := d.Node != "" || d.Preparation.Node != ""
	hasFuturePlace := d.HasReservedPlace || d.Expected != nil
	if isPlacedOrPreempting || hasFuturePlace {
		s.version++ // the nodes may have changed, so earlier refusals no longer apply
		return d
	}

	// The run was refused. If that was for lack of resources, the rest of its group will be refused too, unless a
	// volume move or a reservation makes a difference between the runs.
	lacksResources := slices.Contains(resourceWaits, d.Reason.Code)
	runsMayDiffer := w.request.volume.canMove || len(r.calendar.nodes) > 0
	if lacksResources && !runsMayDiffer {
		*w.group = equalRuns{refused: w, reason: d.Reason, version: s.version}
	}
	return d
}

// nextChange returns the next time that a run becomes preemptible, a run ends, a reserved place lapses, a GPU drain
// expires, or a reservation starts or ends. It returns the zero time if none of those will happen.
func (s *simulation) nextChange() (next time.Time) {
	next = s.lastRound.preemptions.sparedUntil // when a run that the round had to spare can be preempted
	for _, onNode := range s.runs {
		for i := range onNode {
			next = earlierTime(next, onNode[i].endsBy)
		}
	}

	// A reserved place lapses when one of the runs in its way has run too long to be expected to finish soon.
	placeLists := slices.Collect(maps.Values(s.lastRound.ownPlaces)) // these only block one user's runs
	placeLists = append(placeLists, s.lastRound.reservedPlaces)
	for _, res := range slices.Concat(placeLists...) {
		for _, a := range res.earliest.blockers {
			if !a.hasEnd() {
				next = earlierTime(next, a.outgrowsGapAt(res.request.WaitsSince))
			}
		}
	}

	for n, i := range s.drainEnds {
		next = earlierTime(next, n.info.Devices[i].DrainEnd())
	}

	for res := range state.Reservations(s.view) {
		for _, at := range []time.Time{res.From, res.Until} {
			if at.After(s.now) {
				next = earlierTime(next, at)
			}
		}
	}

	if !next.IsZero() && next.Before(s.now) {
		return s.now
	}
	return next
}

// start makes a waiting run active at the given place. The run holds the place from now on, even if at is later.
func (s *simulation) start(w *waitingRun, place model.Place, at time.Time, d *Decision) {
	index, _ := findNode(s.nodes, place.Node)
	n := &s.nodes[index]
	a := newAllocation(s.view, n, w.run, place.Devices, at, d.Delay)
	var chosen []int
	for _, held := range a.devices {
		chosen = append(chosen, held.index)
	}

	n.calendar.now = s.now
	w.request.delay = d.Delay
	n.allocate(newDemand(&w.request), chosen)
	s.runs[index] = append(slices.Clip(s.runs[index]), a)

	addTotals(s.totals, w.run.Workspace, w.run.User, &w.run.Resources, 1)
	s.starts[w.run.ID] = at
	s.places[w.run.ID] = expectedPlace{
		Place:       place,
		endsBy:      a.endsBy,
		delay:       d.Delay,
		preempts:    d.PreemptReason != 0,
		predecessor: s.findPredecessor(place.Node, a.devices),
	}
}

// end ends the active runs for which isOver returns true, and reports whether there were any.
func (s *simulation) end(isOver func(*allocation) bool) (endedAny bool) {
	for i, onNode := range s.runs {
		// Other simulations share onNode. Keep the runs before the first one that ends, and clip the slice so that
		// appending makes a copy.
		firstOver := 0
		for firstOver < len(onNode) && !isOver(&onNode[firstOver]) {
			firstOver++
		}
		s.runs[i] = slices.Clip(onNode[:firstOver])

		for j := firstOver; j < len(onNode); j++ {
			a := &onNode[j]
			if !isOver(a) {
				s.runs[i] = append(s.runs[i], *a)
				continue
			}

			s.nodes[i].release(a)
			early := !a.hasEnd() || a.endsBy.After(s.now)
			s.ended = append(s.ended, endedRun{allocation: a, stopped: early})
			endedAny = true
			if a.run.Phase.IsActive() { // the run is active in the real state, and not just in the simulation
				addTotals(s.totals, a.run.Workspace, a.run.User, &a.run.Resources, -1)
			}
		}
	}
	return endedAny
}
