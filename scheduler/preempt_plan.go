package scheduler

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// To preempt, the cluster warns some runs, the victims, and then stops them. A plan picks the node and the victims that
// cause the least harm. A gang is a group of runs, called ranks, that start together, and each rank has its own plan. A
// single run is planned like a gang with one rank.

// preemptionPlan is the node and devices that a run will use once its victims have stopped.
type preemptionPlan struct {
	demand  *demand
	node    int // index into round.nodes
	devices []int
	victims []*allocation // runs that are in the way on the node or under a limit
	stopped []*model.Run  // the victims and the rest of their gangs
	cost    victimCost
}

// victimsOf returns all the runs that the plans stop.
func victimsOf(plans []*preemptionPlan) (victims []*model.Run) {
	for _, p := range plans {
		victims = append(victims, p.stopped...)
	}
	return victims
}

// reason returns the reason that the preempting run shows while it waits. node is the name of the plan's node.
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

// planPreemption returns a plan for each rank, or nil if any rank has none. c says which runs may be preempted.
func (r *round) planPreemption(ranks []Request, c claim) []*preemptionPlan {
	plans := r.planRanks(ranks, c)

	// A later rank's victims may free enough for an earlier rank too, so try dropping each rank's victims in turn.
	for i := 0; i < len(plans)-1; i++ {
		if plans[i].cost.unwarnedWork == 0 {
			continue // this plan doesn't warn any new runs, so leave it alone
		}

		others := victimsOf(slices.Concat(plans[:i], plans[i+1:]))
		if fewer := r.planRanks(ranks, c.only(others)); fewer != nil {
			plans = fewer
		}
	}
	return plans
}

// planRanks greedily picks the cheapest plan for each rank in order. It returns nil if any rank has none.
func (r *round) planRanks(ranks []Request, c claim) (plans []*preemptionPlan) {
	leaving := map[string]bool{} // IDs of the earlier ranks' victims
	for i := range ranks {
		best := r.planOneRank(ranks[i], c, plans, leaving)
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

// planOneRank returns the cheapest plan for one rank on any node, or nil if there is none. earlier holds the plans for
// the ranks before it, and leaving holds the IDs of their victims.
func (r *round) planOneRank(
	request Request, c claim, earlier []*preemptionPlan, leaving map[string]bool,
) *preemptionPlan {
	// A run that's already waiting for its victims to stop is planned again. Only its first plan has to allow for
	// upcoming reservations (model.Reservation) in the two ways below.
	run := r.view.Run(request.Run) // nil in a dry run
	firstPlan := run == nil || !run.IsPreempting()
	if firstPlan && c.preemptReason == model.PreemptOvertakers {
		// The victims are runs that overtook this one in the queue. Stopping them is only worth it on a node where no
		// reservation will stop this run again soon.
		request.calendarInput.unbrokenUntil = r.now.Add(minStayAfterPreempting)
	}

	d := newDemand(&request)
	var best *preemptionPlan
	for at := range r.nodes {
		if !r.nodes[at].isBlockedByRunsOnly(d) {
			continue // the run wouldn't fit even if the node were empty
		}

		n := r.nodes[at].clone()
		if firstPlan { // check reservations against the time when the victims will be gone
			n.calendar.start = r.now.Add(c.preemptReason.Rule().WarningTime + maxStopTime)
		}

		// Account for the earlier ranks that are planned on this node.
		for _, p := range earlier {
			if p.node == at {
				n.allocate(p.demand, p.devices)
			}
		}

		plan := r.planOnNode(&n, d, c, leaving)
		if plan != nil && (best == nil || plan.cost.compare(best.cost) < 0) {
			best = plan
		}
	}
	return best
}

// isLeaving reports whether a run is stopping or is already another run's victim. A stopping run with no expected end
// is stuck, and doesn't count.
func (r *round) isLeaving(a *allocation) bool {
	stopping := isEnding(a.run) && a.hasEnd()
	return stopping || r.preemptions.victims[a.run.ID]
}

// planOnNode returns the cheapest plan on node n, or nil if there is none. leaving holds the IDs of the victims of
// earlier ranks.
func (r *round) planOnNode(n *nodeState, d *demand, c claim, leaving map[string]bool) *preemptionPlan {
	// The node's runs are off limits if the waiting run could move to a free node instead, or if the node is reserved
	// for a run ahead in the queue that it must yield to.
	yieldsToPlace := c.preemptReason.Rule().FollowsQueue && r.reservedPlaceOn(n) != nil
	offLimits := d.request.volume.fitsOnOtherNode || yieldsToPlace
	forGuarantee := c.preemptReason == model.PreemptForGuarantee

	// Runs that are ending free their resources anyway. The candidates are the other runs that may be stopped.
	var ending, candidates []*allocation
	for _, a := range r.allocationsOn(n) {
		if r.isLeaving(&a) || leaving[a.run.ID] {
			ending = append(ending, &a)
			continue
		}
		if forGuarantee && a.run.Resources.GPUCount <= 0 {
			continue // a run that claims its workspace's guaranteed GPUs only preempts runs that use GPUs
		}
		if !offLimits && c.canStop(a.run) {
			candidates = append(candidates, &a)
		}
	}

	// nodeAfter returns the node as it will be once the ending runs, the victims and the victims' gangs are gone.
	nodeAfter := func(victims []*allocation) *nodeState { return n.without(ending, withGangs(candidates, victims)) }
	fits := func(victims []*allocation) bool { return d.fitsOn(nodeAfter(victims)) }
	if !fits(candidates) {
		return nil // even stopping every candidate isn't enough
	}

	// A guarantee limits the number of victims, so that a request for one GPU and all cores can't empty a node.
	victims := c.chooseVictims(r.now, candidates, fits)
	if forGuarantee && !n.info.GPUPart.CanPreemptFrom(&d.request.Resources, runsOf(victims)) {
		return nil
	}

	cost := c.costOf(r.now, victims...)
	if d.request.Node != n.info.ID {
		cost.moves = 1 // the waiting run's volume isn't on this node
	}

	afterStops := d.candidateOn(nodeAfter(victims))
	return &preemptionPlan{
		demand:  d,
		node:    n.index,
		devices: chooseDevices(afterStops),
		victims: victims,
		stopped: state.WithGangs(r.view, runsOf(victims)),
		cost:    cost,
	}
}
