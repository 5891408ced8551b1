package scheduler

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// To reclaim borrowed GPUs, the cluster warns some runs, the victims, and then stops them. A plan chooses the node and the
// victims with the least harm. A single run is planned like a gang with one rank.

// preemptionPlan is the place of a run after the stop of victims.
type preemptionPlan struct {
	demand  *demand
	node    int
	devices []int
	victims []*allocation // on the node, or under a limit
	stopped []*model.Run  // the victims, with their gangs
	cost    victimCost
}

// victimsOf returns the runs that plans stop.
func victimsOf(plans []*preemptionPlan) (victims []*model.Run) {
	for _, p := range plans {
		victims = append(victims, p.stopped...)
	}
	return victims
}

func (p *preemptionPlan) reason(node string, c claim) *Reason {
	action := "preempting"
	rule := c.preemptReason.Rule()
	if p.demand.request.Run == "" { // a dry run
		action = "would preempt"
	}
	text := fmt.Sprintf("waiting for node %s: %s %s", node, action, rule.Victims)
	if rule.WarningTime > 0 {
		text += " (" + words.Duration(rule.WarningTime) + " warning, then a grace period)"
	}
	return &Reason{Code: CodeWaitingForBorrowedGPUs, Message: text}
}

// planPreemption returns a plan for each rank; nil: a rank has none. The victims of a later rank may leave room for
// an earlier rank too, so planPreemption then tries to do without the victims of each rank.
func (r *round) planPreemption(ranks []Request, c claim) []*preemptionPlan {
	plans := r.planRanks(ranks, c)
	for i := 0; i < len(plans)-1; i++ {
		// This plan warns no further run, so it is left as it is.
		if plans[i].cost.unwarnedWork == 0 {
			continue
		}
		others := victimsOf(slices.Concat(plans[:i], plans[i+1:]))
		if fewer := r.planRanks(ranks, c.only(others)); fewer != nil {
			plans = fewer
		}
	}
	return plans
}

// planRanks returns the cheapest plan for one rank after another; nil: a rank has none.
func (r *round) planRanks(ranks []Request, c claim) (plans []*preemptionPlan) {
	leaving := map[string]bool{}
	for i := range ranks {
		request, run := ranks[i], r.view.Run(ranks[i].Run)
		isFirstSearch := run == nil || !run.IsPreempting()
		if isFirstSearch && c.preemptReason == model.PreemptOvertakers {
			request.calendarInput.unbrokenUntil = r.now.Add(minTurnTime)
		}

		d := newDemand(&request)
		var best *preemptionPlan
		for at := range r.nodes {
			if !r.nodes[at].isBlockedByRunsOnly(d) {
				continue
			}

			n := r.nodes[at].clone()
			if isFirstSearch { // check reservations for a start after the victims have ended
				n.calendar.start = r.now.Add(c.preemptReason.Rule().WarningTime + maxStopTime)
			}

			for _, p := range plans {
				if p.node == at {
					n.allocate(p.demand, p.devices)
				}
			}

			if p := r.planOnNode(&n, d, c, leaving); p != nil && (best == nil || p.cost.compare(best.cost) < 0) {
				best = p
			}
		}

		if best == nil {
			return nil
		}

		for _, v := range best.stopped {
			leaving[v.ID] = true
		}
		plans = append(plans, best)
	}
	return plans
}

// isLeaving reports whether a run is stopping, or is the victim of an earlier run. A stopping run with no expected end is
// stuck.
func (r *round) isLeaving(a *allocation) bool {
	return isEnding(a.run) && a.hasEnd() || r.preemptions.victims[a.run.ID]
}

// planOnNode returns the cheapest victims on a node; nil: there are none. leaving has the ids of the victims of earlier
// ranks.
func (r *round) planOnNode(n *nodeState, d *demand, c claim, leaving map[string]bool) *preemptionPlan {
	var ending, borrowed []*allocation
	isOffLimits := d.request.volume.hasFreeNode || c.preemptReason.Rule().FollowsQueue && r.reservedPlaceOn(n) != nil
	for _, a := range r.allocationsOn(n) {
		switch {
		case r.isLeaving(&a) || leaving[a.run.ID]:
			ending = append(ending, &a)
		case c.mayStop(a.run) && !isOffLimits && (c.preemptReason != model.PreemptForGuarantee || a.run.Resources.GPUCount > 0):
			borrowed = append(borrowed, &a)
		}
	}

	without := func(victims []*allocation) *nodeState { return n.without(ending, withGangs(borrowed, victims)) }
	fits := func(victims []*allocation) bool { return d.fitsOn(without(victims)) }
	if !fits(borrowed) {
		return nil
	}

	victims := c.chooseVictims(r.now, borrowed, fits)
	if c.preemptReason == model.PreemptForGuarantee && !n.info.GPUPart.CanPreemptFrom(&d.request.Resources, runsOf(victims)) {
		return nil
	}

	cost := c.costOf(r.now, victims...)
	cost.moves = boolToInt(d.request.Node != n.info.ID)
	return &preemptionPlan{
		demand:  d,
		node:    n.index,
		devices: chooseDevices(d.candidateOn(without(victims))),
		victims: victims,
		stopped: state.WithGangs(r.view, runsOf(victims)),
		cost:    cost,
	}
}
