package scheduler

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/state/fit"
)

// The home of a run is the node with its volume. A run stays at home if it is expected to start there within twice the
// time of a move. Otherwise it competes for all nodes like a new run, and its placement moves the volume. Each round
// (one pass over the queue) decides again.
const (
	waitPerMove = 2
	// restartTime is how long a reachable node that isn't ready is expected to get ready, as after a restart of berthd.
	restartTime = 3 * time.Minute
	// maxRunsAhead is the number of waiting runs that count for the expected wait at home.
	maxRunsAhead = 256
)

// maxHomeWait returns how much later than elsewhere a run may start at home.
func (r *Request) maxHomeWait() time.Duration { return waitPerMove * r.volume.transferTime }

// decideOwnMove is decideMove for a single run, with the places that are reserved only against its user.
func (r *round) decideOwnMove(request *Request) *Request {
	if request.volume.mayMove {
		liftOwnPlaces := r.imposeOwnPlaces(request.User)
		defer liftOwnPlaces()
	}
	return r.decideMove(request)
}

// decideMove returns a request that is bound to its home, or else has the delay of the transfer. ranks has the results
// for the earlier ranks of the run's gang.
func (r *round) decideMove(request *Request, ranks ...*Request) *Request {
	if request.volume.transferTime == 0 {
		return request
	}

	moving := *request
	moving.delay = request.volume.transferTime
	at, hasHome := findNode(r.nodes, request.Node)
	if !hasHome {
		return &moving
	}

	home := &r.nodes[at]
	d := newDemand(new(request.boundToNode()))
	ranks = slices.DeleteFunc(slices.Clone(ranks), func(m *Request) bool { return !m.isBound() || m.Node != request.Node })
	switch {
	case r.fitsAtHome(home, d, ranks):
	case !r.isRestarting(home) && !r.fitsAtHomeBy(r.now.Add(request.maxHomeWait()), home, d, ranks):
		return &moving
	default:
		if free := bestFit(r.nodes, newDemand(&moving)); free != nil && free != home {
			d.request.volume = volumeInput{hasFreeNode: true, whyBound: r.adviseMove(request, free)}
		}
	}
	return d.request
}

func (r *round) adviseMove(request *Request, to *nodeState) string {
	text := fmt.Sprintf("Moving the volume (%s) would take about %s", words.Size(request.ExistingVolumeMiB), describeTransfer(request.volume.transferTime))
	if run := r.runOf(request); run != nil {
		text += fmt.Sprintf(". To move it anyway: berth volume move %s %s", r.view.Instance(run.Instance).Name, to.info.Name)
	}
	return text
}

func describeTransfer(d time.Duration) string { return words.Duration(d.Round(time.Minute)) }

func (r *round) isRestarting(n *nodeState) bool {
	return n.info.Status == fit.NodeNotReady && r.now.Sub(r.view.Node(n.info.ID).Since) < restartTime
}

// fitsAtHome reports whether a bound run fits now, also by backfill.
func (r *round) fitsAtHome(home *nodeState, d *demand, ranks []*Request) bool {
	if res := r.reservedPlaceOn(home); res != nil && d.request.endsBefore(res.earliest.start, r.now) {
		home = &res.unreserved
	}
	return d.fitsBehind(ranks, home)
}

// fitsAtHomeBy reports whether a bound run is known to fit at a time, although the runs before it in the queue go first.
func (r *round) fitsAtHomeBy(end time.Time, home *nodeState, d *demand, ranks []*Request) bool {
	allocations := r.forecastOf(home).allocations
	if res := r.reservedPlaceOn(home); res != nil && !res.earliest.start.IsZero() && !res.earliest.start.After(end) {
		home = &res.unreserved // the run with the reserved place is in runsAhead, and must not count twice
	}

	later := home.afterTests()
	later.calendar.now = end
	later.endDrains(end)
	for i := range allocations {
		if a := &allocations[i]; a.hasEnd() && !a.endsBy.After(end) {
			later.release(a)
		}
	}
	return d.fitsOn(&later) && d.fitsBehind(slices.Concat(r.runsAhead, ranks), &later)
}

// fitsBehind reports whether a run fits on a node after other runs have taken what they can get there.
func (d *demand) fitsBehind(others []*Request, n *nodeState) bool {
	if len(others) > 0 {
		n = new(n.clone())
	}
	for i := 0; i < len(others) && d.fitsOn(n); i++ {
		if c := newDemand(others[i]).candidateOn(n); firstFailedFilter(c) == nil {
			n.allocate(c.demand, c.freeDevices[:c.demand.count])
		}
	}
	return d.fitsOn(n)
}

// addRunAhead notes a run that waits for resources, and will take them before the later runs of the queue.
func (r *round) addRunAhead(request *Request, d *Decision) {
	if len(r.runsAhead) < maxRunsAhead && d.Reason != nil && (d.Reason.Code == CodeWaitingForVolume || slices.Contains(resourceWaits, d.Reason.Code)) {
		r.runsAhead = append(r.runsAhead, request)
	}
}

// isWorthStaying reports whether a future start at home is better than a start after a move.
func (r *round) isWorthStaying(home, other *earliestStart, request *Request) bool {
	if home.start.IsZero() || other.start.IsZero() || !allEndSoon(home.blockers, request, r.now) {
		return !r.isLikelySooner(other, home, request)
	}
	return min(home.start.Sub(other.start), home.start.Sub(r.now)) <= request.maxHomeWait()
}
