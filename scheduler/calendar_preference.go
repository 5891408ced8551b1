package scheduler

import (
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// A reservation keeps certain GPUs for a holder (a user or a workspace) during a period. Runs that may use such GPUs
// get them before other GPUs, so that the unreserved GPUs stay free for everybody else.

// findUnbroken is findCheapest among the places where no reservation stops the run, or else a reservation stops it latest.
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
	longer := *d
	request := *d.request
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

// preference says how much a run should use a GPU rather than others.
type preference int

const (
	preferNone      preference = iota
	preferGap                  // the run ends before a reservation of the GPU, and leaves other GPUs to runs without an end
	preferOwnLater             // the run belongs to the holder, and lasts into the reservation
	preferOwnActive            // the run belongs to the holder, and the reservation has begun
)

// preferenceFor returns the preference of a run for a GPU that the run may use.
func (c *nodeCalendar) preferenceFor(o *fit.Occupant, uuid string) (p preference) {
	for _, b := range c.Bookings {
		switch {
		case !slices.Contains(b.Host.GPUs, uuid):
		case !b.Reaches(o.End, c.now):
			p = max(p, preferGap)
		case b.IsHeldBy(o) && b.Covers(c.now):
			return preferOwnActive
		case b.IsHeldBy(o):
			p = max(p, preferOwnLater)
		}
	}
	return p
}

// findPreferred returns the node and the GPUs with the highest sum of preferences; nil: the run can get no GPU of a
// reservation.
func findPreferred(nodes []nodeState, d *demand) (best *nodeState, chosen []int, sum preference) {
	if !d.request.calendarInput.hasReservations || d.count <= 0 {
		return nil, nil, preferNone
	}

	for i := range nodes {
		n := &nodes[i]
		if n.calendar.Calendar == nil || !d.fitsOn(n) {
			continue
		}
		if devices, p := choosePreferred(d.candidateOn(n)); p > sum || p == sum && best != nil && bestPossibleRank(n).before(bestPossibleRank(best)) {
			best = n
			chosen = devices
			sum = p
		}
	}
	return best, chosen, sum
}

// choosePreferred is chooseDevices for a node with reservations.
func choosePreferred(c candidate) (chosen []int, sum preference) {
	var byPreference [preferOwnActive + 1][]int
	o := c.node.calendar.occupant(c.demand)
	rest := *c.demand
	for _, i := range c.freeDevices {
		p := c.node.calendar.preferenceFor(o, c.node.info.Devices[i].UUID)
		byPreference[p] = append(byPreference[p], i)
	}

	for p, free := range slices.Backward(byPreference[:]) {
		rest.count = min(len(free), c.demand.count-len(chosen))
		if rest.count > 0 {
			chosen = append(chosen, chooseDevices(candidate{node: c.node, demand: &rest, freeDevices: free})...)
			sum += preference(p * rest.count)
		}
	}

	slices.Sort(chosen)
	return chosen, sum
}

// placeReservationHolders places runs on the GPUs of their own active reservations, ahead of the queue: otherwise earlier
// runs in the queue could use up a limit of the workspace or the cluster. If a run doesn't fit on these GPUs now, this
// run and the later runs of the same holder wait for their normal turn in the queue.
func (r *round) placeReservationHolders(waiting []*model.Run) {
	for res := range state.Reservations(r.view) {
		if !res.Covers(r.now) {
			continue
		}

		for _, run := range waiting {
			if _, decided := r.calendar.holders[run.ID]; decided || !res.IsHeldBy(run.Workspace, run.User) || !couldUse(run, res) {
				continue
			}
			if _, gangDecided := r.gangDecisions[run.ID]; !gangDecided && !r.fitsOnOwnGPUs(run) {
				break
			}
			request := requestAt(r.view, run, r.now)
			r.calendar.holders[run.ID] = r.placeNext(&request)
		}
	}
}

// fitsOnOwnGPUs reports whether a run, with all ranks of its gang, fits now on the GPUs of its active reservations.
func (r *round) fitsOnOwnGPUs(run *model.Run) bool {
	ranks := r.view.StartsWith(run)
	nodes := []nodeState(nil)
	for _, i := range r.calendar.nodes {
		nodes = append(nodes, r.nodes[i].clone())
	}

	for _, request := range r.rankRequests(ranks) {
		d := newDemand(&request)
		n, chosen, sum := findPreferred(nodes, d)
		if sum != preferOwnActive*preference(d.count) {
			return false
		}
		n.allocate(d, chosen)
	}
	return true
}

// couldUse reports whether a run of the holder needs GPUs, and the reservation has enough GPUs for the run and its gang.
func couldUse(run *model.Run, res *model.Reservation) bool {
	return run.Resources.GPUCount > 0 && run.Resources.GPUCount*max(1, run.Size) <= res.GPUCount
}
