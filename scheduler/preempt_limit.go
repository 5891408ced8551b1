package scheduler

import (
	"maps"
	"slices"

	"berth/model"
	"berth/state"
)

// A run that is held back by a limit on concurrent runs or GPUs can preempt other runs under that limit, for any of the
// preemption reasons. Those runs, the victims, can be on any node. If the run is part of a gang, all of the gang's runs
// (its ranks) must get under the limit together. The unused part of a limit is its headroom.

// preemptUnderLimit returns the decision for a run that a limit holds back and that is entitled to preempt: either to
// stop victims or, if there aren't enough, to wait. ok is false if the run should be scheduled in the ordinary way.
func (r *round) preemptUnderLimit(request *Request) (decision Decision, ok bool) {
	decision, ok = r.gangDecisions[request.Run]
	if ok { // already decided, along with another rank
		return decision, decision.PreemptReason.IsValid()
	}

	run := r.runOf(request)
	if run == nil || !state.MightPreemptForLimit(r.view, run) {
		return decision, false
	}

	ranks := r.view.StartsWith(run)
	// Limits don't apply on the GPUs of the run's own reservations, so a run that fits there needs no victims.
	if request.calendarInput.confined && r.fitsOnOwnGPUs(run) {
		return decision, false
	}
	if !r.needsLimitVictims(run, ranks) {
		return decision, false
	}

	const overLimit = true
	decisions := r.preempt(r.rankRequests(ranks), overLimit)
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

// needsLimitVictims reports whether run, whose gang is ranks, has to stop other runs to get under a limit. It must be
// over the limit once this round's placements are counted. To begin preempting, it must also be over the limit with the
// active runs alone.
func (r *round) needsLimitVictims(run *model.Run, ranks []*model.Run) bool {
	mayPreempt := run.IsPreempting() || r.exceedsLimits(ranks, nil /* placed */, nil /* leaving */)
	return mayPreempt && r.exceedsLimits(ranks, r.placed, nil /* leaving */)
}

// waitUnderLimit returns the decision for a run that can't find enough victims to get under a limit. ok is false if no
// limit denies the run by itself, without its gang.
func (r *round) waitUnderLimit(request *Request, run *model.Run) (decision Decision, ok bool) {
	denial := r.view.CheckAdmission(run, nil, r.now)
	if denial == nil {
		return decision, false
	}

	// Try to keep the headroom for this run. The result is ignored, because denial already says why the run waits.
	r.headroom.waitForHeadroom(request)

	// Count an interactive run toward its user's own limits, so that the user's jobs leave that headroom free.
	if run.Kind == model.KindInteractive {
		for _, scope := range []state.RunScope{{Workspace: run.Workspace, User: run.User}, {User: run.User}} {
			totals := r.placed[scope]
			totals.Add(&run.Resources, 1)
			r.placed[scope] = totals
		}
		clear(r.limitReasons) // these cached results depend on r.placed
	}
	return Decision{Run: run.ID, Reason: &Reason{Code: Code(denial.Code), Message: denial.Message}}, true
}

// exceedsLimits reports whether a run or gang would exceed a limit, given the active runs plus those in placed, minus
// those that are leaving.
func (r *round) exceedsLimits(
	ranks []*model.Run, placed map[state.RunScope]state.RunTotals, leaving []*allocation,
) bool {
	totals := map[state.RunScope]state.RunTotals{}
	maps.Copy(totals, placed)
	for _, rank := range ranks[1:] { // WouldExceedLimits adds the first rank itself
		addTotals(totals, rank.Workspace, rank.User, &rank.Resources, 1)
	}
	for _, a := range leaving {
		addTotals(totals, a.run.Workspace, a.run.User, &a.run.Resources, -1)
	}
	return r.view.WouldExceedLimits(ranks[0].Workspace, ranks[0].User, &ranks[0].Resources, totals)
}

// withLimitVictims takes plans (one per rank) whose victims make room on the nodes, and returns plans whose victims
// also free up enough headroom under the limits. It returns nil if there are no such plans.
func (r *round) withLimitVictims(ranks []Request, plans []*preemptionPlan, c claim) []*preemptionPlan {
	planned := len(plans[0].victims)
	if !r.addLimitVictims(plans, c) {
		return nil
	}

	limitVictims := plans[0].victims[planned:] // the ones just added
	hasBothKinds := len(limitVictims) > 0 && len(victimsOf(plans)) > len(limitVictims)
	if !hasBothKinds {
		return plans
	}

	// Stopping the limit's victims may also free up a node, in which case the original victims can keep running. To
	// find out, plan again with only the limit's victims to choose from.
	narrowed := c.only(state.WithGangs(r.view, runsOf(limitVictims)))
	fewer := r.planConnectedPreemption(ranks, narrowed)
	if fewer != nil && r.addLimitVictims(fewer, narrowed) {
		return fewer
	}
	return plans
}

// addLimitVictims adds victims to the first plan until the limits allow the run, and reports whether that worked.
func (r *round) addLimitVictims(plans []*preemptionPlan, c claim) bool {
	ranks := r.view.StartsWith(c.waiting)
	isEnough := func(leaving []*allocation) bool { return !r.exceedsLimits(ranks, r.placed, leaving) }
	if isEnough(nil) {
		return true
	}
	return r.addVictims(plans, c, isEnough)
}

// addVictims adds victims from any node to the first plan until canStart returns true, and reports whether that worked.
// It never picks a run that is on the GPUs of its own reservation, because such a run would restart immediately.
func (r *round) addVictims(plans []*preemptionPlan, c claim, canStart func(leaving []*allocation) bool) bool {
	// Sort the active runs into those that will stop anyway, and those that could become victims.
	planned := victimsOf(plans)
	var leaving, candidates []*allocation
	for i := range r.nodes {
		for _, a := range r.allocationsOn(&r.nodes[i]) {
			if !a.run.Phase.IsActive() {
				continue
			}

			isThisRun := func(v *model.Run) bool { return v.ID == a.run.ID }
			switch {
			case r.isLeaving(&a) || slices.ContainsFunc(planned, isThisRun):
				leaving = append(leaving, &a)
			case c.canStop(a.run) && !state.IsInOwnReservation(r.view, a.run, r.now):
				candidates = append(candidates, &a)
			}
		}
	}

	isEnough := func(victims []*allocation) bool {
		stopped := withGangs(candidates, victims)
		return canStart(append(stopped, leaving...))
	}
	if !isEnough(candidates) {
		return false
	}

	victims := c.chooseVictims(r.now, candidates, isEnough)
	plans[0].victims = append(plans[0].victims, victims...)
	plans[0].stopped = state.WithGangs(r.view, runsOf(plans[0].victims))
	return true
}
