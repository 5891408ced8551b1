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

// simulation predicts when waiting runs start. It plays the scheduler's future rounds (passes over the queue), and
// assumes that each run uses its whole time limit and that no new run arrives. It uses the real code of a round, so all
// rules apply: backfill, preemption, and reserved places (resources kept free for a run that fits nowhere yet).
type simulation struct {
	view   state.View
	now    time.Time
	nodes  []nodeState
	runs   [][]allocation                     // by index of the node; the inner slices are replaced, never changed
	totals map[state.RunScope]state.RunTotals // the simulated active runs minus the active runs of the state

	waiting   []*waitingRun // in the order of the queue
	decisions []Decision    // memory for each step
	starts    map[string]time.Time
	places    map[string]expectedPlace // of the runs in starts
	ended     []endedRun               // at the time now
	last      *round                   // of the latest step
	next      time.Time                // of the next step; zero: nothing changes any more
	work      int                      // see maxWork
	version   int                      // rises with each step, and each place or reserved place
}

// waitingRun is a run in the queue of a simulation.
type waitingRun struct {
	run     *model.Run
	stored  *model.Run // as the state has it; for advice, run has other settings
	request Request
	reason  *Reason // from the latest step
	group   *equalRuns
}

// equalRuns are the waiting runs of a queue group (state.QueueGroupOf) that fit on the same nodes. When one of them is
// refused, the younger ones are refused too, until the round places or reserves something.
type equalRuns struct {
	refused *waitingRun
	reason  *Reason
	version int // of the simulation at the refusal
}

// maxWork limits the time of a simulation. The unit is one look at a waiting run, about a microsecond; nodeWork is one
// look at a node. The limit is enough for a queue of 400 equal runs on a few nodes.
const (
	maxWork  = 120_000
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

// withQueue returns a copy of a new simulation, with waiting runs.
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
		w.group, c.waiting = groups[key], append(c.waiting, w)
	}
	return c
}

// newRound returns a round on copies of the simulation's nodes.
func (s *simulation) newRound() *round {
	r := newRound(s.view, s.now, cloneNodes(s.nodes), &score.Scorer{})
	r.simulated = true
	r.allocationsOn = func(n *nodeState) []allocation { return slices.Clone(s.runs[n.index]) }
	maps.Copy(r.placed, s.totals)
	if s.last != nil {
		maps.Copy(r.preemptions.left, s.last.preemptions.left)
	}
	return r
}

// run makes steps until isDone returns true for the time of the next step, or nothing changes any more. complete is
// false if the simulation has stopped earlier, at maxWork. A further call goes on from there.
func (s *simulation) run(isDone func(next time.Time) bool) (complete bool) {
	if s.last == nil {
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

		s.end(func(a *allocation) bool { return a.hasEnd() && !a.endsBy.After(s.next) || s.isOnReservedGPU(a.run) })
		for i := range s.nodes {
			s.nodes[i].endDrains(s.now)
		}
		s.next = s.step()
	}
	return true
}

// drainEnds yields the devices that are drained in the simulation and whose drains end by themselves.
func (s *simulation) drainEnds(yield func(n *nodeState, device int) bool) {
	for i := range s.nodes {
		n := &s.nodes[i]
		for j := range n.devices {
			if n.devices[j].status&fit.DeviceDrained != 0 && !n.info.Devices[j].DrainEnd().IsZero() && !yield(n, j) {
				return
			}
		}
	}
}

// isOnReservedGPU reports whether a run of the state holds a GPU that is reserved for somebody else now. Such a run is
// stopped.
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

// step runs one round, and returns the time of the next change; zero: nothing changes by itself.
func (s *simulation) step() (next time.Time) {
	r := s.newRound()
	decisions := s.decisions[:len(s.waiting)]
	if len(r.calendar.nodes) > 0 {
		r.placeReservationHolders(s.waitingRuns())
	}

	s.version++
	for i, w := range s.waiting {
		if at := w.request.volume.retryAt; at.After(s.now) {
			next = earlierTime(next, at)
		} else if !at.IsZero() {
			w.request.volume = requestAt(s.view, w.run, s.now).volume
			w.group = new(equalRuns)
		}
		decisions[i] = s.decide(r, w)
	}

	s.last = r
	s.work += len(s.waiting) + nodeWork*len(s.nodes)*(1+len(r.unplaceable)+len(r.gangFailures))

	// A waiting run reclaims borrowed GPUs by stopping the runs that have borrowed them.
	hasPreempted := s.end(func(a *allocation) bool { return r.preemptions.victims[a.run.ID] })
	if hasPreempted {
		next = s.now
	}

	rest := s.waiting[:0]
	for i, w := range s.waiting {
		switch d := &decisions[i]; {
		case d.Node != "":
			s.start(w, model.Place{Node: d.Node, Devices: d.Devices}, s.now, d)
		case d.Reason.Code == CodeWaitingForBorrowedGPUs && d.Expected != nil:
			s.start(w, d.Expected.Place, laterTime(s.now, d.Expected.StartsBy), d)
		default:
			w.reason = d.Reason
			w.request.HasReservedPlace = d.HasReservedPlace
			rest = append(rest, w)
		}
	}

	s.waiting = rest
	return earlierTime(next, s.nextChange())
}

// decide is placeNext with a shortcut for equal runs, without which a forecast would cost the square of the queue's length.
func (s *simulation) decide(r *round, w *waitingRun) Decision {
	if g := w.group; g.version == s.version && !w.request.HasReservedPlace && !w.request.WaitsSince.Before(g.refused.request.WaitsSince) {
		d := Decision{Run: w.run.ID, Reason: g.reason}
		r.addRunAhead(&w.request, &d)
		return d
	}

	r.cachedRun = w.stored
	d := r.placeNext(&w.request)
	switch {
	case d.Node != "" || d.HasReservedPlace || d.Expected != nil || d.Preparation.Node != "":
		s.version++
	case slices.Contains(resourceWaits, d.Reason.Code) && !w.request.volume.mayMove && len(r.calendar.nodes) == 0:
		*w.group = equalRuns{w, d.Reason, s.version}
	}
	return d
}

// nextChange returns when the next run ends, a reserved place is given up, a reservation begins or ends, or the drain of
// a GPU ends; zero: never.
func (s *simulation) nextChange() (next time.Time) {
	next = s.last.preemptions.sparedUntil
	for _, onNode := range s.runs {
		for i := range onNode {
			next = earlierTime(next, onNode[i].endsBy)
		}
	}

	for _, res := range slices.Concat(append(slices.Collect(maps.Values(s.last.ownPlaces)), s.last.reservedPlaces)...) {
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

// start makes a waiting run active at a place. The run holds the place from now on, also if it starts later.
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
		Place:    place,
		endsBy:   a.endsBy,
		delay:    d.Delay,
		borrowed: d.PreemptReason != 0,
		after:    s.findPredecessor(place.Node, a.devices),
	}
}

// end ends the active runs for which isOver returns true, and reports whether a run has ended.
func (s *simulation) end(isOver func(*allocation) bool) (hasEnded bool) {
	for i, onNode := range s.runs {
		first := 0
		for first < len(onNode) && !isOver(&onNode[first]) {
			first++
		}

		s.runs[i] = slices.Clip(onNode[:first])
		for j := first; j < len(onNode); j++ {
			a := &onNode[j]
			if !isOver(a) {
				s.runs[i] = append(s.runs[i], *a)
				continue
			}

			s.nodes[i].release(a)
			s.ended = append(s.ended, endedRun{allocation: a, stopped: !a.hasEnd() || a.endsBy.After(s.now)})
			hasEnded = true
			if a.run.Phase.IsActive() {
				addTotals(s.totals, a.run.Workspace, a.run.User, &a.run.Resources, -1)
			}
		}
	}
	return hasEnded
}
