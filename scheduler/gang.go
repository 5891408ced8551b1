package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"berth/model"
	"berth/state"
)

// A gang is a group of runs, its ranks, that start together or not at all. A round (one pass over the queue) places the
// ranks one after another on its copies of the nodes, and restores the nodes if a rank doesn't fit. A gang that must
// wait can get reserved places: resources that are kept free for it.

// placeRank returns the decision for a gang rank. The first request of a gang places all
// ranks, or none of them.
func (r *round) placeRank(request *Request) Decision {
	if _, known := r.gangDecisions[request.Run]; !known {
		// Some reserved places block only the other runs of the same user. They apply while this gang is placed.
		liftOwnPlaces := r.imposeOwnPlaces(request.User)
		defer liftOwnPlaces()
		for _, d := range r.placeOrReserveGang(request) {
			r.gangDecisions[d.Run] = d
			r.useGuarantee(request, &d)
			if d.HasReservedPlace {
				r.addRunAhead(request, &d)
			}
		}
	}
	return r.gangDecisions[request.Run]
}

// placeOrReserveGang places all ranks of a gang. If only some ranks fit, it tries to
// reserve places for the gang.
func (r *round) placeOrReserveGang(request *Request) []Decision {
	ranks := r.view.Gang(request.Gang)
	decisions := make([]Decision, len(ranks))
	failure := gangFailure{fitting: len(ranks)}
	if !request.calendarInput.confined {
		failure.reason = cmp.Or(r.checkGangLimits(ranks[0]), r.limitRooms.checkKept(request))
	}
	if failure.reason == nil {
		failure = r.placeGang(ranks, decisions)
	}

	// To reclaim is to stop runs whose GPUs are only borrowed.
	preempting := r.preemptForGang(ranks, failure)
	switch {
	case preempting != nil && !preempting[0].HasReservedPlace: // a limit or a crash loop prevents the start
		return preempting
	case preempting != nil:
		decisions = preempting
	case failure.reason != nil:
		for i, m := range ranks {
			decisions[i] = Decision{Run: m.ID, Reason: failure.reason}
		}

		if failure.fitting == len(ranks) || failure.reason.Final() { // reserved places wouldn't help
			return decisions
		}

		reserved := r.reserveGang(ranks, decisions, failure.fitting)
		if !reserved {
			return decisions
		}
	}

	r.countPlaced(ranks[0].Workspace, ranks[0].User, &ranks[0].Resources, len(ranks))
	return decisions
}

// gangShape is the request of one rank and the size of the gang.
type gangShape struct {
	rank Request
	size int
}

// gangFailure says why a gang got no places, and how many ranks would fit. A nil reason means success.
type gangFailure struct {
	reason  *Reason
	fitting int // the size of the gang if room isn't the problem, but for example a limit
}

// checkGangLimits returns a reason if the gang of a rank exceeds a limit only together with the runs that the round has
// placed. If the gang exceeds a limit without these runs, the result is nil: checkGangAdmission then names the limit.
func (r *round) checkGangLimits(m *model.Run) *Reason {
	others := map[state.RunScope]state.RunTotals{} // the other ranks
	addTotals(others, m.Workspace, m.User, &m.Resources, m.Size-1)
	if len(r.placed) == 0 || r.view.WouldExceedLimits(m.Workspace, m.User, &m.Resources, others) {
		return nil
	}
	r.countPlaced(m.Workspace, m.User, &m.Resources, m.Size-1)
	defer r.countPlaced(m.Workspace, m.User, &m.Resources, 1-m.Size)
	return r.checkLimits(&Request{Workspace: m.Workspace, User: m.User, Resources: m.Resources})
}

// placeGang writes the node and devices of each rank to decisions, or returns why the ranks don't fit. It caches
// failures: during a round, nodes only fill up and limits don't change.
func (r *round) placeGang(ranks []*model.Run, decisions []Decision) gangFailure {
	if reason := r.checkVolumes(ranks); reason != nil {
		return gangFailure{reason, len(ranks)}
	}

	withOwner, shape := r.gangShapes(ranks)
	for _, s := range []gangShape{withOwner, shape} {
		if failure, ok := r.gangFailures[s]; ok {
			return failure
		}
	}

	failure := r.placeConnected(ranks, decisions)
	if failure.fitting < len(ranks) && shape.rank.TimeLimit > 0 {
		// A gang with a time limit may use places that are reserved for other runs. Try again with these places.
		if lifted := r.liftForBackfill(&r.rankRequests(ranks)[0]); lifted != nil {
			failure = r.placeConnected(ranks, decisions)
			r.impose(lifted...)
			for i := range decisions {
				decisions[i].IsBackfill = failure.reason == nil
			}
		}
	}

	switch {
	case failure.reason == nil:
	case failure.fitting == len(ranks):
		r.gangFailures[withOwner] = failure
	case !slices.ContainsFunc(ranks, r.hasFiles): // the ranks are equal
		r.gangFailures[shape] = failure
	}
	return failure
}

// gangShapes returns two keys for round.gangFailures. withOwner includes workspace and user, and is the key for
// exceeded limits. shape includes neither, and is the key for gangs that don't fit.
func (r *round) gangShapes(ranks []*model.Run) (withOwner, shape gangShape) {
	first := requestAt(r.view, ranks[0], r.now)
	shape = gangShape{r.refusalKey(&first), len(ranks)}
	withOwner = shape
	withOwner.rank.Workspace = first.Workspace
	withOwner.rank.User = first.User
	return withOwner, shape
}

// placeRanks writes the places of all ranks to decisions. If a rank doesn't fit, or the
// gang exceeds a limit, placeRanks undoes all changes of nodes and returns the reason.
func (r *round) placeRanks(ranks []*model.Run, decisions []Decision) (failure gangFailure) {
	var saved []savedNode
	requests := r.rankRequests(ranks)
	order := placementOrder(requests)
	for len(order) > 0 {
		i := order[0]
		order = order[1:]
		d := newDemand(&requests[i])
		n, chosen := findBest(r.nodes, r.scores, d)

		// The node with the rank's volume has no room. In a restart, a rank may leave its volume if another rank
		// does.
		if n == nil && requests[i].Node != "" && !requests[i].volume.hasFreeNode && state.MayFollowGang(r.view, ranks[i]) {
			requests[i] = requests[i].withFailover()
			order = append(order, i) // try the rank again, on all nodes
			continue
		}
		if n == nil {
			failure.reason = r.refuse(&requests[i], r.explainGang(d, failure.fitting, len(ranks))).Reason
			break
		}

		decisions[i] = newDecision(d, n, chosen)
		saved = append(saved, r.saveNode(n))
		r.allocate(n, d, chosen)
		failure.fitting++
	}

	if failure.reason == nil {
		failure.reason = r.checkGangAdmission(decisions, r.simulated)
	}
	if failure.reason == nil {
		return failure
	}

	for _, s := range slices.Backward(saved) {
		if s.reservedPlace != nil {
			*s.reservedPlace = s.original
		}
		r.nodes[s.node.index] = s.node
		r.scores.MarkChanged(s.node.index)
	}
	return failure
}

// savedNode is the state of a node and its reserved place before a gang rank was placed there, for a rollback.
type savedNode struct {
	node          nodeState
	reservedPlace *reservedPlace // nil: the node had none
	original      reservedPlace  // copy of the reserved place
}

func (r *round) saveNode(n *nodeState) savedNode {
	saved := savedNode{node: n.clone(), reservedPlace: r.reservedPlaceOn(n)}
	if saved.reservedPlace != nil {
		saved.original = *saved.reservedPlace
		saved.original.unreserved = saved.reservedPlace.unreserved.clone()
	}
	return saved
}

// checkVolumes returns why a rank can't use its volume now; nil: all ranks can.
func (r *round) checkVolumes(ranks []*model.Run) *Reason {
	for _, m := range ranks {
		if reason, message := state.VolumeBlocker(r.view, m); reason != "" {
			return &Reason{Code: Code(reason), Message: fmt.Sprintf("rank %d can't start: %s", m.Rank, message)}
		}
	}
	return nil
}

// checkGangAdmission returns the limit that a gang would exceed with all its ranks; nil:
// there is none. isLater is true for a reserved place or a simulated start, and false for a start now.
func (r *round) checkGangAdmission(all []Decision, isLater bool) *Reason {
	if reason, message := r.view.GangRefusal(placementsOf(all), r.now, isLater); reason != "" {
		return &Reason{Code: Code(reason), Message: message}
	}
	return nil
}

// explainGang says why only some ranks of a gang fit.
func (r *round) explainGang(d *demand, fitting, size int) *Reason {
	possible := 0
	for i := range r.nodes {
		possible = min(size, possible+d.maxRunsOn(&r.nodes[i]))
	}

	reason := r.explain(d)
	switch {
	case reason.Final():
		return reason
	case possible == size || d.request.Node != "" || d.request.volume.needsWorker:
		reason = cmp.Or(r.explainReservation(d), reason)
		return &Reason{
			Code:    reason.Code,
			Message: fmt.Sprintf("only %d of %d ranks fit now, and all must start together. Next rank: %s", fitting, size, reason.Message),
			Summary: fmt.Sprintf("gang of %d doesn't fit yet: %s", size, cmp.Or(reason.Summary, reason.Message)),
		}
	}
	return cmp.Or(explainUnacceptedGang(r.nodes, d, size), gangTooLarge(r.nodes, d, size))
}
