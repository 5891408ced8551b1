package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"berth/model"
	"berth/state"
)

// A gang is a group of runs, called ranks, that start together or not at all. A round (one pass over the queue) places
// the ranks one at a time on its copies of the nodes, and rolls the nodes back if a rank doesn't fit. A gang that has
// to wait can get reserved places, which are resources that the round keeps free for it (gang_reserve.go).

// placeRank returns the decision for one rank of a gang. The first call for a gang decides for all of its ranks.
func (r *round) placeRank(request *Request) Decision {
	if decision, known := r.gangDecisions[request.Run]; known {
		return decision
	}

	// Some reserved places block only one user's runs. Put this user's into effect while the gang is placed.
	liftOwnPlaces := r.imposeOwnPlaces(request.User)
	defer liftOwnPlaces()

	for _, d := range r.placeOrReserveGang(request) {
		r.gangDecisions[d.Run] = d
		r.useGuarantee(request, &d)
		if d.HasReservedPlace {
			r.addRunAhead(request, &d)
		}
	}
	return r.gangDecisions[request.Run]
}

// placeOrReserveGang places all ranks of a gang. If they don't all fit, it tries to preempt other runs, and then to
// reserve places for the gang.
func (r *round) placeOrReserveGang(request *Request) []Decision {
	ranks := r.view.Gang(request.Gang)
	decisions := make([]Decision, len(ranks))

	// Check the limits, unless the gang only uses the GPUs of its own reservation, and then try to place the ranks.
	failure := gangFailure{fitting: len(ranks)}
	if !request.calendarInput.confined {
		failure.reason = cmp.Or(r.checkGangLimits(ranks[0]), r.headroom.checkKept(request))
	}
	if failure.reason == nil {
		failure = r.placeGang(ranks, decisions)
	}

	// countGang counts the gang toward the limits for the rest of the round. Call it once the gang has places, whether
	// to start now or reserved.
	countGang := func() { r.countPlaced(ranks[0].Workspace, ranks[0].User, &ranks[0].Resources, len(ranks)) }

	if preempting := r.preemptForGang(ranks, failure); preempting != nil {
		// The gang has reserved places while the preempted runs stop. It has none if a limit or a crash loop has ruled
		// out preempting them.
		if preempting[0].HasReservedPlace {
			countGang()
		}
		return preempting
	}

	if failure.reason == nil { // the gang starts now
		countGang()
		return decisions
	}

	// The gang waits for other runs to finish. Reserved places only help if it lacks capacity and can fit eventually.
	for i, rank := range ranks {
		decisions[i] = Decision{Run: rank.ID, Reason: failure.reason}
	}
	if failure.fitting == len(ranks) || failure.reason.Final() {
		return decisions
	}
	if reserved := r.reserveGang(ranks, decisions, failure.fitting); reserved {
		countGang()
	}
	return decisions
}

// gangShape identifies equivalent gangs by the request of one rank and the number of ranks.
type gangShape struct {
	rank Request
	size int
}

// gangFailure says why a gang wasn't placed. A nil reason means success.
type gangFailure struct {
	reason *Reason

	// fitting is the number of ranks that would fit. It equals the size of the gang if the obstacle isn't capacity but
	// something else, such as a limit.
	fitting int
}

// checkGangLimits returns a reason if the runs placed earlier in this round push rank's gang over a limit. If the gang
// exceeds a limit even without those runs, it returns nil, so that checkGangAdmission can name the limit later.
func (r *round) checkGangLimits(rank *model.Run) *Reason {
	otherRanks := rank.Size - 1
	others := map[state.RunScope]state.RunTotals{}
	addTotals(others, rank.Workspace, rank.User, &rank.Resources, otherRanks)
	if len(r.placed) == 0 || r.view.WouldExceedLimits(rank.Workspace, rank.User, &rank.Resources, others) {
		return nil
	}

	// Count the other ranks as placed for the duration of the check.
	r.countPlaced(rank.Workspace, rank.User, &rank.Resources, otherRanks)
	defer r.countPlaced(rank.Workspace, rank.User, &rank.Resources, -otherRanks)
	return r.checkLimits(&Request{Workspace: rank.Workspace, User: rank.User, Resources: rank.Resources})
}

// placeGang writes each rank's node and devices to decisions, or returns why the ranks don't fit. It caches failures,
// which is safe because nodes only fill up during a round, and limits don't change.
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
		// A gang with a time limit may borrow places that are reserved for other runs (backfill), so try again.
		requests := r.rankRequests(ranks)
		if lifted := r.liftForBackfill(&requests[0]); lifted != nil {
			failure = r.placeConnected(ranks, decisions)
			r.impose(lifted...)
			for i := range decisions {
				decisions[i].IsBackfill = failure.reason == nil
			}
		}
	}

	if failure.reason == nil {
		return failure
	}

	lacksCapacity := failure.fitting != len(ranks)
	if !lacksCapacity {
		// The obstacle is something like a limit, so the failure only applies to gangs with the same owner.
		r.gangFailures[withOwner] = failure
	} else if !slices.ContainsFunc(ranks, r.hasFiles) {
		// Without volumes, all ranks make the same request, so the failure applies to any gang of this shape.
		r.gangFailures[shape] = failure
	}
	return failure
}

// gangShapes returns the two keys for round.gangFailures. withOwner includes the workspace and user, and is for gangs
// that exceed a limit. shape includes neither, and is for gangs that don't fit.
func (r *round) gangShapes(ranks []*model.Run) (withOwner, shape gangShape) {
	first := requestAt(r.view, ranks[0], r.now)
	shape = gangShape{r.refusalKey(&first), len(ranks)}
	withOwner = shape
	withOwner.rank.Workspace = first.Workspace
	withOwner.rank.User = first.User
	return withOwner, shape
}

// placeRanks writes the places of all ranks to decisions. If a rank doesn't fit or the gang exceeds a limit, it rolls
// the nodes back and returns the reason.
func (r *round) placeRanks(ranks []*model.Run, decisions []Decision) (failure gangFailure) {
	var saved []savedNode
	requests := r.rankRequests(ranks)
	unplaced := placementOrder(requests)
	for len(unplaced) > 0 {
		i := unplaced[0]
		unplaced = unplaced[1:]
		d := newDemand(&requests[i])
		n, chosen := findBest(r.nodes, r.scores, d)

		// A restarting rank that doesn't fit on the node with its volume may leave the volume behind, provided that
		// another rank does too.
		stuckWithVolume := n == nil && requests[i].Node != "" && !requests[i].volume.fitsOnOtherNode
		if stuckWithVolume && state.CanFollowGang(r.view, ranks[i]) {
			requests[i] = requests[i].withFailover()
			unplaced = append(unplaced, i) // try the rank again, on all nodes
			continue
		}
		if n == nil {
			reason := r.explainGang(d, failure.fitting, len(ranks))
			failure.reason = r.refuse(&requests[i], reason).Reason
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

	// Roll back in reverse order, since a node may have been saved more than once.
	for _, s := range slices.Backward(saved) {
		if s.reservedPlace != nil {
			*s.reservedPlace = s.original
		}
		r.nodes[s.node.index] = s.node
		r.scores.MarkChanged(s.node.index)
	}
	return failure
}

// savedNode is a snapshot of a node and its reserved place, taken before a rank is placed there.
type savedNode struct {
	node          nodeState
	reservedPlace *reservedPlace // nil if the node had none
	original      reservedPlace  // the saved value of *reservedPlace
}

func (r *round) saveNode(n *nodeState) savedNode {
	saved := savedNode{node: n.clone(), reservedPlace: r.reservedPlaceOn(n)}
	if saved.reservedPlace != nil {
		saved.original = *saved.reservedPlace
		saved.original.unreserved = saved.reservedPlace.unreserved.clone()
	}
	return saved
}

// checkVolumes returns the reason why one of the ranks can't use its volume now, or nil if they all can.
func (r *round) checkVolumes(ranks []*model.Run) *Reason {
	for _, rank := range ranks {
		if reason, message := state.VolumeBlocker(r.view, rank); reason != "" {
			return &Reason{Code: Code(reason), Message: fmt.Sprintf("rank %d can't start: %s", rank.Rank, message)}
		}
	}
	return nil
}

// checkGangAdmission returns the reason why the state would refuse the gang as a whole, such as a limit, or nil if it
// wouldn't. later is true for a reserved place or a simulated start, and false for a gang that starts now.
func (r *round) checkGangAdmission(all []Decision, later bool) *Reason {
	if reason, message := r.view.GangRefusal(placementsOf(all), r.now, later); reason != "" {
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
	if reason.Final() {
		return reason
	}

	limitedByVolume := d.request.Node != "" || d.request.volume.needsWorker
	if possible < size && !limitedByVolume {
		// The gang wouldn't fit even on idle nodes.
		return cmp.Or(explainUnacceptedGang(r.nodes, d, size), gangTooLarge(r.nodes, d, size))
	}

	if reserved := r.explainReservation(d); reserved != nil {
		reason = reserved
	}
	return &Reason{
		Code: reason.Code,
		Message: fmt.Sprintf("only %d of %d ranks fit now, and all must start together. Next rank: %s",
			fitting, size, reason.Message),
		Summary: fmt.Sprintf("gang of %d doesn't fit yet: %s", size, reason.shortText()),
	}
}
