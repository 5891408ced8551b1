package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// Under the GPU limit of a workspace or of the cluster, small runs would take each GPU that gets free, and a larger run
// would wait forever. So a round (one pass over the queue) keeps the room, the unused part of the limit, for such a run.
// It does so only while the runs in the way are expected to end soon. Other runs may still use the room if their time
// limit ends before the waiting run can start.

// limitRooms has what a round knows about the room under GPU limits.
type limitRooms struct {
	*round
	shortfalls map[shortfallKey]*state.GPUShortfall
	kept       []keptRoom
	tries      int
}

type shortfallKey struct {
	limitKey
	gangSize int
}

// maxRoomTries is the number of runs for which a round tries to keep room. Each try reads all nodes.
const maxRoomTries = 8

// keptRoom is the room under a limit that a round keeps for a waiting run.
type keptRoom struct {
	workspace string    // empty: the limit of the cluster
	gang      string    // of the waiting run
	start     time.Time // when the limit allows the run at the latest; zero: unknown
}

// waitForRoom tries to keep room for a run that a shortfall holds back: a GPU limit has some room, but too little for
// this run. waitForRoom returns the limit that denies the run.
//
// The result is nil if the limit allows the single run, even if the whole gang exceeds the limit: placeRank finds the
// reason of such a gang.
func (r *limitRooms) waitForRoom(request *Request) *Reason {
	if request.Resources.GPUCount == 0 || request.calendarInput.confined {
		return nil
	}

	key := shortfallKey{limitKey: limitKey{request.Workspace, request.User, request.Resources.GPUMilli()}}
	if request.Gang != "" {
		key.gangSize = r.runOf(request).Size
	}

	shortfall, known := r.shortfalls[key]
	if !known {
		run := r.runOf(request)
		shortfall = state.FindGPUShortfall(r.view, run)
		if shortfall != nil {
			r.keepRoom(run, request, shortfall)
		}
		r.shortfalls[key] = shortfall
	}

	if shortfall == nil {
		return nil
	}
	if denial := r.view.CheckAdmission(r.runOf(request), nil, r.now); denial != nil {
		return &Reason{Code: Code(denial.Code), Message: denial.Message}
	}
	return nil
}

// keepRoom keeps the room under a limit for a run, if the run can be expected to start soon.
func (r *limitRooms) keepRoom(run *model.Run, request *Request, shortfall *state.GPUShortfall) {
	kept := slices.ContainsFunc(r.kept, func(k keptRoom) bool { return k.workspace == shortfall.Workspace })
	if kept || r.tries >= maxRoomTries {
		return
	}
	r.tries++
	if blockers := r.findLimitBlockers(request, shortfall); blockers != nil && r.hasPlaceSoon(run) {
		r.kept = append(r.kept, keptRoom{shortfall.Workspace, run.Group, lastEnd(blockers)})
	}
}

// findLimitBlockers returns the runs whose end makes up for a shortfall; nil: too few runs are expected to end soon.
// The user's own runs don't count. Otherwise a user could keep the whole limit idle at the price of one small run.
func (r *limitRooms) findLimitBlockers(request *Request, shortfall *state.GPUShortfall) []*allocation {
	var all []*allocation
	for i := range r.nodes {
		for _, a := range r.allocationsOn(&r.nodes[i]) {
			underLimit := a.run.Phase.IsActive() && a.run.Resources.GPUCount > 0 && (shortfall.Workspace == "" || a.run.Workspace == shortfall.Workspace)
			if underLimit && a.run.User != request.User && a.endsSoon(request, r.now) {
				all = append(all, &a)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b *allocation) int {
		return cmp.Or(cmp.Compare(boolToInt(b.hasEnd()), boolToInt(a.hasEnd())), a.endsBy.Compare(b.endsBy))
	})

	missing := shortfall.MissingMilli
	for i, a := range all {
		missing -= a.run.Resources.GPUMilli()
		if missing <= 0 {
			return all[:i+1]
		}
	}
	return nil
}

// hasPlaceSoon reports whether the nodes are expected to have a place for a run and its gang soon, at a price that the
// budgets allow.
func (r *limitRooms) hasPlaceSoon(run *model.Run) bool {
	ranks := r.view.StartsWith(run)
	if r.checkVolumes(ranks) != nil {
		return false
	}
	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		return false
	}
	reason := r.admit(newDecision(slots[0].demand, &r.nodes[slots[0].node], slots[0].earliest.expected)).Reason
	// The GPU limit itself still denies the run, with CodeConcurrency. That is expected here.
	return reason == nil || model.Code(reason.Code) == model.CodeConcurrency
}

// checkKept returns a reason if a run would take room that is kept for an earlier run in the queue.
func (r *limitRooms) checkKept(request *Request) *Reason {
	for _, k := range r.kept {
		underLimit := request.Resources.GPUCount != 0 && !request.calendarInput.confined && (k.workspace == "" || k.workspace == request.Workspace)
		isOwnGang := k.gang != "" && k.gang == request.Gang
		if underLimit && !isOwnGang && !request.endsBefore(k.start, r.now) {
			return &Reason{
				Code: CodeWaitingForTurn,
				Message: "the rest of the workspace or cluster GPU limit is reserved for a larger run ahead in the queue. " +
					"This run may start sooner with a short --max-duration",
				Summary: "waiting in line: the rest of the GPU limit is reserved for a larger run ahead in the queue",
			}
		}
	}
	return nil
}

// isBackfill reports whether a run would be refused without its time limit, because room is kept for another run.
func (r *limitRooms) isBackfill(request Request) bool {
	request.TimeLimit = 0
	return r.checkKept(&request) != nil
}
