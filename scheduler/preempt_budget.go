package scheduler

import (
	"slices"

	"berth/model"
	"berth/state"
)

// Part of a budget is set aside for each active run. A waiting run that the budget holds back can preempt those runs,
// its victims, to free up their money. The money stays set aside for the victims until they have finished.

// isBudgetDenial reports whether a budget is the reason. r may be nil.
func (r *Reason) isBudgetDenial() bool { return r != nil && model.Code(r.Code).IsAboutBudget() }

// preemptForBudget looks for victims for a run that fits but is denied by a budget. ranks holds the run's request, or
// one request for each run of a gang that starts together. It returns nil if the run isn't allowed to preempt, or if
// preempting wouldn't help.
func (r *round) preemptForBudget(ranks []Request) []Decision {
	c := claim{preemptReason: model.PreemptForPriority, waiting: r.claimantOf(&ranks[0]), overBudget: true}
	if !r.isWorthSearching(&ranks[0], len(ranks), c) {
		return nil
	}

	decisions := r.preemptFor(ranks, c)
	if decisions == nil {
		// Don't repeat the search for equivalent runs in this round.
		r.preemptions.failed[r.shapeOf(&ranks[0], len(ranks), c)] = true
	}
	return decisions
}

// addBudgetVictims adds victims until they free up enough budget for the waiting run to start at places, and reports
// whether that worked. There is one plan for each rank. The new victims can be on any node, and all go into plans[0].
func (r *round) addBudgetVictims(plans []*preemptionPlan, places []Decision, c claim) bool {
	ranks := placementsOf(places)
	isEnough := func(leaving []*allocation) bool { return r.view.IsAdmittedWithout(ranks, runsOf(leaving), r.now) }
	if !r.addVictims(plans, c, isEnough) {
		return false
	}

	// If there are no victims, the money comes from runs that are already stopping. That only counts as success if the
	// waiting run is already preempting, which means that it's waiting for earlier victims to stop.
	return len(victimsOf(plans)) > 0 || c.waiting.IsPreempting()
}

// checkClaimedBudget returns a reason if the run must wait while a higher-priority run is preempting others to free up
// budget. Otherwise, preemptible runs would take the money freed by the first victims while the rest are still
// stopping.
func (r *round) checkClaimedBudget(request *Request) *Reason {
	mustYieldTo := func(preemptor *model.Run) bool {
		run := r.claimantOf(request) // the run that made the request
		outranked := run.Preemptible && run.HoldingPriority() < preemptor.Priority
		return outranked && r.view.Costs(r.now).HasBudget(run.Workspace, run.User)
	}
	if !slices.ContainsFunc(r.preemptions.awaitingBudget, mustYieldTo) {
		return nil
	}
	return &Reason{Code: CodeWaitingForTurn, Message: "waiting for a higher-priority run to get its budget"}
}

func placementsOf(all []Decision) []state.Placement {
	placements := make([]state.Placement, len(all))
	for i, d := range all {
		placements[i] = state.Placement{Run: d.Run, Suggestion: newSuggestion(d)}
	}
	return placements
}
