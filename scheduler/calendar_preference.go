package scheduler

import (
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// A reservation sets specific GPUs aside for its holder, a user or a workspace, for a period of time. A run that is
// allowed to use reserved GPUs takes those first, so that the unreserved GPUs stay free for everyone else.

// findUnbroken returns the best node for a run and the indexes of its devices there. It's like findCheapest, but
// prefers places where no reservation will stop the run. Failing that, it picks the place where the run can stay the
// longest.
func findUnbroken(nodes []nodeState, scores *score.Scorer, d *demand) (best *nodeState, chosen []int) {
	best, chosen = findCheapest(nodes, scores, d)
	if best == nil || !d.request.calendarInput.hasReservations {
		return best, chosen
	}

	var starts []time.Time
	for i := range nodes {
		if c := nodes[i].calendar.Calendar; c != nil {
			for _, b := range c.Bookings {
				starts = append(starts, b.From)
			}
		}
	}

	slices.SortFunc(starts, time.Time.Compare)

	// Try ever later dates: for each reservation's start, look for a place where the run can stay past that time. Keep
	// the last place found.
	request := *d.request
	longer := *d
	longer.request = &request
	for _, start := range slices.CompactFunc(starts, time.Time.Equal) {
		request.calendarInput.unbrokenUntil = start.Add(time.Nanosecond)
		n, devices := findCheapest(nodes, scores, &longer)
		if n == nil {
			break
		}
		best = n
		chosen = devices
	}
	return best, chosen
}

// preference says how strongly a run prefers a GPU. Higher values win.
type preference int

const (
	preferNone preference = iota
	// preferGap means that the run ends before the GPU's reservation starts. Filling the gap until then leaves the
	// other GPUs to runs with no time limit.
	preferGap
	// preferOwnLater means that the run belongs to the reservation's holder and will still be running when the
	// reservation starts.
	preferOwnLater
	// preferOwnActive means that the run belongs to the reservation's holder and the reservation has started.
	preferOwnActive
)

// preferenceFor returns how strongly occupant o prefers a GPU that it's allowed to use.
func (c *nodeCalendar) preferenceFor(o *fit.Occupant, uuid string) (p preference) {
	for _, b := range c.Bookings {
		if !slices.Contains(b.Host.GPUs, uuid) {
			continue
		}

		switch {
		case !b.Reaches(o.End, c.now): // the run ends before the reservation starts
			p = max(p, preferGap)
		case b.IsHeldBy(o) && b.Covers(c.now):
			return preferOwnActive
		case b.IsHeldBy(o):
			p = max(p, preferOwnLater)
		}
	}
	return p
}

// findPreferred returns the node and GPUs with the highest total preference. best is nil if the run can't get any
// reserved GPU.
func findPreferred(nodes []nodeState, d *demand) (best *nodeState, chosen []int, sum preference) {
	if !d.request.calendarInput.hasReservations || d.count <= 0 {
		return nil, nil, preferNone
	}

	for i := range nodes {
		n := &nodes[i]
		if n.calendar.Calendar == nil || !d.fitsOn(n) {
			continue
		}

		devices, p := choosePreferred(d.candidateOn(n))
		winsTie := p == sum && best != nil && bestPossibleRank(n).before(bestPossibleRank(best))
		if p > sum || winsTie {
			best = n
			chosen = devices
			sum = p
		}
	}
	return best, chosen, sum
}

// choosePreferred is like chooseDevices for a node with reservations. It takes the most preferred GPUs first, and also
// returns their total preference.
func choosePreferred(c candidate) (chosen []int, sum preference) {
	var byPreference [preferOwnActive + 1][]int
	occupant := c.node.calendar.occupant(c.demand)
	for _, i := range c.freeDevices {
		p := c.node.calendar.preferenceFor(occupant, c.node.info.Devices[i].UUID)
		byPreference[p] = append(byPreference[p], i)
	}

	// Take as many GPUs as possible from each level, starting with the highest.
	levelDemand := *c.demand
	for p, free := range slices.Backward(byPreference[:]) {
		levelDemand.count = min(len(free), c.demand.count-len(chosen))
		if levelDemand.count > 0 {
			devices := chooseDevices(candidate{node: c.node, demand: &levelDemand, freeDevices: free})
			chosen = append(chosen, devices...)
			sum += preference(p * levelDemand.count)
		}
	}

	slices.Sort(chosen)
	return chosen, sum
}

// placeReservationHolders places runs on the GPUs of their own active reservations. Call it before going through the
// queue, because earlier runs could otherwise use up a workspace or cluster limit. Once a run doesn't fit on those
// GPUs, that run and the holder's later runs wait for their normal position in the queue.
func (r *round) placeReservationHolders(waiting []*model.Run) {
	for res := range state.Reservations(r.view) {
		if !res.Covers(r.now) {
			continue
		}

		for _, run := range waiting {
			_, decided := r.calendar.holderDecisions[run.ID]
			if decided || !res.IsHeldBy(run.Workspace, run.User) || !couldUse(run, res) {
				continue
			}

			// If another rank of its gang has already been handled, the decision for this run has been made too.
			_, gangDecided := r.gangDecisions[run.ID]
			if !gangDecided && !r.fitsOnOwnGPUs(run) {
				break // go on to the next reservation
			}

			request := requestAt(r.view, run, r.now)
			r.calendar.holderDecisions[run.ID] = r.placeNext(&request)
		}
	}
}

// fitsOnOwnGPUs reports whether run fits on the GPUs of its active reservations right now. If the run is part of a gang
// (a group of runs, or ranks, that start together), the whole gang must fit.
func (r *round) fitsOnOwnGPUs(run *model.Run) bool {
	ranks := r.view.StartsWith(run)
	var nodes []nodeState
	for _, i := range r.calendar.nodes {
		nodes = append(nodes, r.nodes[i].clone())
	}

	for _, request := range r.rankRequests(ranks) {
		d := newDemand(&request)
		n, chosen, sum := findPreferred(nodes, d)
		if sum != preferOwnActive*preference(d.count) { // some GPU isn't in one of the run's active reservations
			return false
		}
		n.allocate(d, chosen)
	}
	return true
}

// couldUse reports whether run needs GPUs and res has enough of them for the run or its whole gang.
func couldUse(run *model.Run, res *model.Reservation) bool {
	return run.Resources.GPUCount > 0 && run.Resources.GPUCount*max(1, run.Size) <= res.GPUCount
}
