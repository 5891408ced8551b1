package scheduler

import (
	"maps"
	"slices"

	"berth/model"
	"berth/state"
)

// A run that a limit on concurrent runs or GPUs holds back can reclaim room under this limit, on any ground.
// These victims can be on any node.

// preemptUnderLimit decides about a run or a gang that a limit holds back, and for which other runs would make room. ok is
// false for all other runs.
func (r *round) preemptUnderLimit(request *Request) (decision Decision, ok bool) {
	if decision, ok = r.gangDecisions[request.Run]; ok {
		return decision, decision.PreemptReason.IsValid()
	}

	run := r.runOf(request)
	if run == nil || !state.MayMakeRoom(r.view, run) {
		return decision, false
	}

	ranks := r.view.StartsWith(run)
	if request.calendarInput.confined && r.fitsOnOwnGPUs(run) { // limits don't apply there
		return decision, false
	}
	if !run.IsPreempting() && !r.exceedsLimits(ranks, nil, nil) || !r.exceedsLimits(ranks, r.placed, nil) {
		return decision, false
	}

	decisions := r.preempt(r.rankRequests(ranks), true)
	if decisions == nil {
		return r.waitUnderLimit(request, run)
	}

	for _, d := range decisions {
		r.gangDecisions[d.Run] = d
		r.useGuarantee(request, &d)
	}

	if decisions[0].HasReservedPlace {
		r.countPlaced(run.Workspace, run.User, &run.Resources, len(ranks))
	}
	return r.gangDecisions[run.ID], true
}

// waitUnderLimit decides about such a run if no victims are enough. ok is false if no limit denies the single run.
func (r *round) waitUnderLimit(request *Request, run *model.Run) (decision Decision, ok bool) {
	denial := r.view.CheckAdmission(run, nil, r.now)
	if denial == nil {
		return decision, false
	}

	r.limitRooms.waitForRoom(request)
	if run.Kind == model.KindInteractive { // the user's jobs leave the room under the user's own limits free
		for _, scope := range []state.RunScope{{Workspace: run.Workspace, User: run.User}, {User: run.User}} {
			totals := r.placed[scope]
			totals.Add(&run.Resources, 1)
			r.placed[scope] = totals
		}
		clear(r.limitReasons)
	}
	return Decision{Run: run.ID, Reason: &Reason{Code: Code(denial.Code), Message: denial.Message}}, true
}

// exceedsLimits reports whether a run, or the ranks of a gang, would exceed a limit beside the active and the placed
// runs, once some of the active runs have left.
func (r *round) exceedsLimits(ranks []*model.Run, placed map[state.RunScope]state.RunTotals, leaving []*allocation) bool {
	totals := map[state.RunScope]state.RunTotals{}
	maps.Copy(totals, placed)
	for _, m := range ranks[1:] {
		addTotals(totals, m.Workspace, m.User, &m.Resources, 1)
	}
	for _, a := range leaving {
		addTotals(totals, a.run.Workspace, a.run.User, &a.run.Resources, -1)
	}
	return r.view.WouldExceedLimits(ranks[0].Workspace, ranks[0].User, &ranks[0].Resources, totals)
}

// withLimitVictims returns plans whose victims also make enough room under the limits; nil: there are none. The victims for
// the limits may leave a place too, so that the runs on the first choice of nodes can stay.
func (r *round) withLimitVictims(ranks []Request, plans []*preemptionPlan, c claim) []*preemptionPlan {
	planned := len(plans[0].victims)
	if !r.addLimitVictims(plans, c) {
		return nil
	}
	if added := plans[0].victims[planned:]; len(added) > 0 && len(victimsOf(plans)) > len(added) {
		c = c.only(state.WithGangs(r.view, runsOf(added)))
		if fewer := r.planConnectedPreemption(ranks, c); fewer != nil && r.addLimitVictims(fewer, c) {
			return fewer
		}
	}
	return plans
}

// addLimitVictims adds to the first plan the further victims without which the limits wouldn't allow the start, and
// reports whether there are enough.
func (r *round) addLimitVictims(plans []*preemptionPlan, c claim) bool {
	ranks := r.view.StartsWith(c.waiting)
	isEnough := func(leaving []*allocation) bool { return !r.exceedsLimits(ranks, r.placed, leaving) }
	return isEnough(nil) || r.addVictims(plans, c, isEnough)
}

// addVictims adds victims on any node to the first plan until canStart holds, and reports whether there are enough. A run
// in its own reservation is no victim, because it would start again at once.
func (r *round) addVictims(plans []*preemptionPlan, c claim, canStart func(leaving []*allocation) bool) bool {
	planned := victimsOf(plans)
	var leaving, candidates []*allocation
	for i := range r.nodes {
		for _, a := range r.allocationsOn(&r.nodes[i]) {
			switch {
			case !a.run.Phase.IsActive():
			case r.isLeaving(&a) || slices.ContainsFunc(planned, func(v *model.Run) bool { return v.ID == a.run.ID }):
				leaving = append(leaving, &a)
			case c.mayStop(a.run) && !state.IsInOwnReservation(r.view, a.run, r.now):
				candidates = append(candidates, &a)
			}
		}
	}

	isEnough := func(victims []*allocation) bool {
		return canStart(append(withGangs(candidates, victims), leaving...))
	}

	if !isEnough(candidates) {
		return false
	}

	victims := c.chooseVictims(r.now, candidates, isEnough)
	plans[0].victims = append(plans[0].victims, victims...)
	plans[0].stopped = state.WithGangs(r.view, runsOf(plans[0].victims))
	return true
}
