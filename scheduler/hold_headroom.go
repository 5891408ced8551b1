package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// Under a workspace or cluster GPU limit, small runs would take each GPU as it frees up, and a larger run would wait
// forever. To prevent that, a round (one pass over the queue) keeps the headroom, which is the unused part of the
// limit, for the larger run. It only does so while the runs in the way are expected to finish soon. Other runs can
// still use the headroom if their time limit expires before the waiting run can start.

// limitHeadroom tracks the headroom under GPU limits during a round.
type limitHeadroom struct {
	*round
	shortfalls map[shortfallKey]*state.GPUShortfall // cached results of state.FindGPUShortfall, including nil ones
	kept       []keptHeadroom                       // at most one per limit
	tries      int                                  // attempts to keep headroom so far
}

// shortfallKey identifies the runs that are the same number of GPUs short under the same limit.
type shortfallKey struct {
	limitKey
	gangSize int
}

// maxHeadroomTries limits the number of runs for which a round tries to keep headroom. Each attempt reads every node.
const maxHeadroomTries = 8

// keptHeadroom is the headroom under one limit, which a round keeps for a waiting run.
type keptHeadroom struct {
	workspace string // empty for the cluster's limit
	gang      string // the waiting run's gang, if any

	// start is the time by which the limit will allow the run, or zero if that's unknown.
	start time.Time
}

// isExemptFromGPULimits reports whether a run takes no headroom: it uses no GPUs, or it's confined to the GPUs of its
// own reservations, where the limits don't apply.
func isExemptFromGPULimits(request *Request) bool {
	return request.Resources.GPUCount == 0 || request.calendarInput.confined
}

// waitForHeadroom handles a run that needs more GPUs than a limit has left. It tries to keep the remaining headroom for
// the run, and returns the limit as the reason to wait.
//
// It returns nil if the limit allows the run by itself, even if the run is part of a gang (a group of runs that start
// together) that exceeds the limit as a whole. In that case, placeRank finds the reason.
func (r *limitHeadroom) waitForHeadroom(request *Request) *Reason {
	if isExemptFromGPULimits(request) {
		return nil
	}

	key := shortfallKey{limitKey: limitKey{request.Workspace, request.User, request.Resources.GPUMilli()}}
	if request.Gang != "" {
		key.gangSize = r.runOf(request).Size
	}

	// Runs with the same key have the same shortfall, so only the first of them in the queue tries to keep headroom.
	shortfall, known := r.shortfalls[key]
	if !known {
		run := r.runOf(request)
		shortfall = state.FindGPUShortfall(r.view, run)
		if shortfall != nil {
			r.keepHeadroom(run, request, shortfall)
		}
		r.shortfalls[key] = shortfall
	}

	if shortfall == nil {
		return nil
	}

	// The shortfall includes the run's whole gang, whereas CheckAdmission checks only this run.
	if denial := r.view.CheckAdmission(r.runOf(request), nil, r.now); denial != nil {
		return &Reason{Code: Code(denial.Code), Message: denial.Message}
	}
	return nil
}

// keepHeadroom keeps the headroom under a limit for run, if run can be expected to start soon.
func (r *limitHeadroom) keepHeadroom(run *model.Run, request *Request, shortfall *state.GPUShortfall) {
	alreadyKept := slices.ContainsFunc(r.kept, func(k keptHeadroom) bool { return k.workspace == shortfall.Workspace })
	if alreadyKept || r.tries >= maxHeadroomTries {
		return
	}
	r.tries++

	blockers := r.findLimitBlockers(request, shortfall)
	if blockers != nil && r.hasPlaceSoon(run) {
		r.kept = append(r.kept, keptHeadroom{workspace: shortfall.Workspace, gang: run.Group, start: lastEnd(blockers)})
	}
}

// findLimitBlockers returns the runs that must finish to cover the shortfall, or nil if too few are expected to finish
// soon. The user's own runs don't count. Otherwise, a user could keep the whole limit idle for the price of one small
// run.
func (r *limitHeadroom) findLimitBlockers(request *Request, shortfall *state.GPUShortfall) []*allocation {
	var candidates []*allocation
	for i := range r.nodes {
		for _, a := range r.allocationsOn(&r.nodes[i]) {
			inScope := shortfall.Workspace == "" || a.run.Workspace == shortfall.Workspace
			underLimit := inScope && a.run.Phase.IsActive() && a.run.Resources.GPUCount > 0
			if underLimit && a.run.User != request.User && a.endsSoon(request, r.now) {
				candidates = append(candidates, &a)
			}
		}
	}

	// Take the runs that end first, until they free enough GPUs.
	slices.SortStableFunc(candidates, func(a, b *allocation) int {
		return cmp.Or(trueFirst(a.hasEnd(), b.hasEnd()), a.endsBy.Compare(b.endsBy))
	})

	missing := shortfall.MissingMilli
	for i, a := range candidates {
		missing -= a.run.Resources.GPUMilli()
		if missing <= 0 {
			return candidates[:i+1]
		}
	}
	return nil
}

// hasPlaceSoon reports whether run and its gang are expected to fit soon, at a price that their budgets allow.
func (r *limitHeadroom) hasPlaceSoon(run *model.Run) bool {
	ranks := r.view.StartsWith(run)
	if r.checkVolumes(ranks) != nil {
		return false
	}

	slots := r.connectedSlots(ranks, r.onlySoon(r.earliestStartOn))
	if slots == nil {
		return false
	}

	first := &slots[0]
	decision := newDecision(first.demand, &r.nodes[first.node], first.earliest.expected)
	reason := r.admit(decision).Reason
	// The GPU limit itself still denies the run with CodeConcurrency, which is expected here.
	return reason == nil || model.Code(reason.Code) == model.CodeConcurrency
}

// checkKept returns a reason if the run would take headroom that is kept for a run ahead of it in the queue.
func (r *limitHeadroom) checkKept(request *Request) *Reason {
	if isExemptFromGPULimits(request) {
		return nil
	}

	for _, k := range r.kept {
		underLimit := k.workspace == "" || k.workspace == request.Workspace
		ownGang := k.gang != "" && k.gang == request.Gang
		if underLimit && !ownGang && !request.endsBefore(k.start, r.now) {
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

// isBackfill reports whether the run borrows headroom that is kept for another run. It's only allowed to because its
// time limit makes it finish first.
func (r *limitHeadroom) isBackfill(request Request) bool {
	request.TimeLimit = 0 // would the run be refused without a time limit?
	return r.checkKept(&request) != nil
}
