package scheduler

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/state/fit"
)

// A run's home is the node that stores its volume. A run stays at home if it's expected to start there within twice the
// time that a move would take. Otherwise, it competes for all nodes like a new run, and placing it moves the volume.
// The scheduler decides this afresh on each pass over the queue.
const (
	// waitPerMove is how long a run will wait at home, as a multiple of the time that a move would take.
	waitPerMove = 2
	// restartTime is how long a reachable node is given to become ready again, for example after berthd restarts.
	restartTime = 3 * time.Minute
	// maxRunsAhead limits how many earlier runs in the queue count toward the expected wait at home.
	maxRunsAhead = 256
)

// maxHomeWait returns the longest extra wait that the run accepts in order to start at home.
func (r *Request) maxHomeWait() time.Duration { return waitPerMove * r.volume.transferTime }

// decideOwnMove is decideMove for a run that isn't in a gang. While it decides, the user's "own places" are in effect.
// These are resources that are reserved only against that user's runs (hold_own_place.go).
func (r *round) decideOwnMove(request *Request) *Request {
	if request.volume.canMove {
		liftOwnPlaces := r.imposeOwnPlaces(request.User)
		defer liftOwnPlaces()
	}
	return r.decideMove(request)
}

// decideMove decides whether a run stays at home. If it stays, the returned request is bound to the home, so that no
// other node can take it. If it's free to move, the returned request is delayed by the time to transfer the volume.
//
// If the run is part of a gang, whose runs (ranks) start together, ranks holds the results for the earlier ranks.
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
	bound := request.boundToNode()
	d := newDemand(&bound)

	// Only the ranks that stay on the same node compete with this run.
	ranks = slices.DeleteFunc(slices.Clone(ranks), func(rank *Request) bool {
		return !rank.isBound() || rank.Node != request.Node
	})
	if r.fitsAtHome(home, d, ranks) {
		return &bound
	}

	worthWaiting := r.isRestarting(home) || r.fitsAtHomeBy(r.now.Add(request.maxHomeWait()), home, d, ranks)
	if !worthWaiting {
		return &moving
	}

	// The run waits at home. If another node is free, tell the owner how to move there anyway.
	if free := bestFit(r.nodes, newDemand(&moving)); free != nil && free != home {
		bound.volume = volumeInput{fitsOnOtherNode: true, whyBound: r.adviseMove(request, free)}
	}
	return &bound
}

// adviseMove says how long it would take to move the run's volume, and gives the command that moves it to another node.
func (r *round) adviseMove(request *Request, to *nodeState) string {
	text := fmt.Sprintf("Moving the volume (%s) would take about %s",
		words.Size(request.ExistingVolumeMiB), describeTransfer(request.volume.transferTime))
	if run := r.runOf(request); run != nil {
		name := r.view.Instance(run.Instance).Name
		text += fmt.Sprintf(". To move it anyway: berth volume move %s %s", name, to.info.Name)
	}
	return text
}

func describeTransfer(d time.Duration) string { return words.Duration(d.Round(time.Minute)) }

// isRestarting reports whether node n stopped being ready less than restartTime ago and has no other problems.
func (r *round) isRestarting(n *nodeState) bool {
	return n.info.Status == fit.NodeNotReady && r.now.Sub(r.view.Node(n.info.ID).Since) < restartTime
}

// fitsAtHome reports whether a run that is bound to its home fits there now. Resources reserved for a waiting run count
// as free if this run will finish before they're needed.
func (r *round) fitsAtHome(home *nodeState, d *demand, ranks []*Request) bool {
	if res := r.reservedPlaceOn(home); res != nil && d.request.endsBefore(res.earliest.start, r.now) {
		home = &res.unreserved // the node as it would be without the reserved place
	}
	return d.fitsBehind(ranks, home)
}

// fitsAtHomeBy reports whether a run that is bound to its home is sure to fit there by end, even if the runs ahead of
// it in the queue go first.
func (r *round) fitsAtHomeBy(end time.Time, home *nodeState, d *demand, ranks []*Request) bool {
	allocations := r.forecastOf(home).allocations
	if res := r.reservedPlaceOn(home); res != nil {
		// If the waiting run that holds the place starts by end, it counts as one of runsAhead below. Look at the node
		// without its reserved place, so that it doesn't count twice.
		holderStart := res.earliest.start // zero if unknown
		if !holderStart.IsZero() && !holderStart.After(end) {
			home = &res.unreserved
		}
	}

	// Build a copy of the node as it will be at end, without the health checks, drains and runs that are over by then.
	later := home.afterHealthChecks()
	later.calendar.now = end
	later.endDrains(end)
	for i := range allocations {
		a := &allocations[i]
		if a.hasEnd() && !a.endsBy.After(end) {
			later.release(a)
		}
	}
	return d.fitsOn(&later) && d.fitsBehind(slices.Concat(r.runsAhead, ranks), &later)
}

// fitsBehind reports whether the run still fits on node n after the other requests have gone first. Requests that don't
// fit on n are skipped.
func (d *demand) fitsBehind(others []*Request, n *nodeState) bool {
	if len(others) > 0 {
		n = new(n.clone())
	}

	for _, other := range others {
		if !d.fitsOn(n) {
			break // placing more requests won't help
		}
		c := newDemand(other).candidateOn(n)
		if firstFailedFilter(c) == nil {
			n.allocate(c.demand, c.freeDevices[:c.demand.count])
		}
	}
	return d.fitsOn(n)
}

// addRunAhead records request if it's waiting for resources, since it will take them before later runs in the queue.
func (r *round) addRunAhead(request *Request, d *Decision) {
	if d.Reason == nil || len(r.runsAhead) >= maxRunsAhead {
		return
	}
	if d.Reason.Code == CodeWaitingForVolume || slices.Contains(resourceWaits, d.Reason.Code) {
		r.runsAhead = append(r.runsAhead, request)
	}
}

// isWorthStaying reports whether the run should wait at home, instead of moving its volume to another node. home and
// other describe its earliest start in each place, and the runs that must finish first (blockers).
func (r *round) isWorthStaying(home, other *earliestStart, request *Request) bool {
	startsKnown := !home.start.IsZero() && !other.start.IsZero()
	canCompareTimes := startsKnown && allEndSoon(home.blockers, request, r.now)
	if !canCompareTimes {
		// Go by the blockers instead, and stay unless the other node looks better.
		return !r.isLikelySooner(other, home, request)
	}

	// Count the extra wait from other.start, or from now if the other node is already free.
	extraWait := min(home.start.Sub(other.start), home.start.Sub(r.now))
	return extraWait <= request.maxHomeWait()
}
