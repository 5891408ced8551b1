package scheduler

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// To reclaim borrowed GPUs, the cluster warns some runs, the victims, and then stops them. A plan chooses the host and the
// victims with the least harm. A single run is planned like a gang with one rank.

// reclaimPlan is the place of a run after the stop of victims.
type reclaimPlan struct {
	demand  *demand
	host    int
	devices []int
	victims []*allocation // on the host, or under a limit
	stopped []*model.Run  // the victims, with their gangs
	cost    victimCost
}

// victimsOf returns the runs that plans stop.
func victimsOf(plans []*reclaimPlan) (victims []*model.Run) {
	for _, p := range plans {
		victims = append(victims, p.stopped...)
	}
	return victims
}

func (p *reclaimPlan) reason(node string, c claim) *Reason {
	action := "preempting"
	rule := c.ground.Rule()
	if p.demand.request.Run == "" { // a dry run
		action = "would preempt"
	}
	text := fmt.Sprintf("waiting for node %s: %s %s", node, action, rule.Victims)
	if rule.WarningTime > 0 {
		text += " (" + words.Duration(rule.WarningTime) + " warning, then a grace period)"
	}
	return &Reason{Code: CodeWaitingForBorrowedGPUs, Message: text}
}

// planReclaim returns a plan for each rank; nil: a rank has none. The victims of a later rank may leave room for
// an earlier rank too, so planReclaim then tries to do without the victims of each rank.
func (r *round) planReclaim(ranks []Request, c claim) []*reclaimPlan {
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
func (r *round) planRanks(ranks []Request, c claim) (plans []*reclaimPlan) {
	leaving := map[string]bool{}
	for i := range ranks {
		request, run := ranks[i], r.view.Run(ranks[i].Run)
		isFirstSearch := run == nil || !run.IsReclaiming()
		if isFirstSearch && c.ground == model.GroundTurn {
			request.calendarInput.unbrokenUntil = r.now.Add(minTurnTime)
		}

		d := newDemand(&request)
		var best *reclaimPlan
		for at := range r.hosts {
			if !r.hosts[at].isBlockedByRunsOnly(d) {
				continue
			}

			h := r.hosts[at].clone()
			if isFirstSearch { // check reservations for a start after the victims have ended
				h.calendar.start = r.now.Add(c.ground.Rule().WarningTime + maxStopTime)
			}

			for _, p := range plans {
				if p.host == at {
					h.allocate(p.demand, p.devices)
				}
			}

			if p := r.planOnHost(&h, d, c, leaving); p != nil && (best == nil || p.cost.compare(best.cost) < 0) {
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
	return isEnding(a.run) && a.hasEnd() || r.reclaims.victims[a.run.ID]
}

// planOnHost returns the cheapest victims on a host; nil: there are none. leaving has the ids of the victims of earlier
// ranks.
func (r *round) planOnHost(h *host, d *demand, c claim, leaving map[string]bool) *reclaimPlan {
	var ending, borrowed []*allocation
	isOffLimits := d.request.volume.hasFreeHost || c.ground.Rule().FollowsQueue && r.reservedPlaceOn(h) != nil
	for _, a := range r.allocationsOn(h) {
		switch {
		case r.isLeaving(&a) || leaving[a.run.ID]:
			ending = append(ending, &a)
		case c.mayStop(a.run) && !isOffLimits && (c.ground != model.GroundGuarantee || a.run.Resources.GPUCount > 0):
			borrowed = append(borrowed, &a)
		}
	}

	without := func(victims []*allocation) *host { return h.without(ending, withGangs(borrowed, victims)) }
	fits := func(victims []*allocation) bool { return d.fitsOn(without(victims)) }
	if !fits(borrowed) {
		return nil
	}

	victims := c.chooseVictims(r.now, borrowed, fits)
	if c.ground == model.GroundGuarantee && !h.node.GPUPart.MayReclaimFrom(&d.request.Resources, runsOf(victims)) {
		return nil
	}

	cost := c.costOf(r.now, victims...)
	cost.moves = boolToInt(d.request.Node != h.node.ID)
	return &reclaimPlan{
		demand:  d,
		host:    h.index,
		devices: chooseDevices(d.candidateOn(without(victims))),
		victims: victims,
		stopped: state.WithGangs(r.view, runsOf(victims)),
		cost:    cost,
	}
}
