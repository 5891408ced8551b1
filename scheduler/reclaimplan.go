package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A workspace can have guaranteed GPUs. While it doesn't use them, they are lent to runs of other workspaces. To
// reclaim the GPUs, the cluster warns some of these runs, the victims, and then stops them. A plan chooses the host and
// the victims with the least harm. A single run is planned like a gang with one member.

// reclaimPlan is the place of a run after the stop of victims.
type reclaimPlan struct {
	demand  *demand
	host    int
	devices []int
	victims []*allocation // on the host
	stopped []*model.Run  // the victims, with their gangs
	cost    victimCost
}

func (p *reclaimPlan) reason(node string) *Reason {
	text := "it is within the guaranteed GPUs of its workspace, and starts on %s when the runs in its way have ended: " +
		"runs on lent GPUs get a warning of %s, then their grace time"
	if p.demand.request.Run == "" { // a dry run
		text = "it is within the guaranteed GPUs of its workspace, and would start on %s when the runs in its way have ended: " +
			"runs on lent GPUs would get a warning of %s, then their grace time"
	}
	return &Reason{Code: CodeWaitingForLentGPUs, Message: fmt.Sprintf(text, node, words.Duration(model.ReclaimWarningTime))}
}

// planReclaim returns a plan for each member; nil: a member has none. The victims of a later member may leave room for
// an earlier member too, so planReclaim then tries to do without the victims of each member.
func (r *round) planReclaim(members []Request) []*reclaimPlan {
	plans := r.planMembers(members, nil)
	for i := 0; i < len(plans)-1; i++ {
		// This plan warns no further run, so it is left as it is.
		if plans[i].cost.unwarned == 0 {
			continue
		}
		others := map[string]bool{}
		for _, p := range slices.Concat(plans[:i], plans[i+1:]) {
			for _, v := range p.stopped {
				others[v.ID] = true
			}
		}
		if fewer := r.planMembers(members, others); fewer != nil {
			plans = fewer
		}
	}
	return plans
}

// planMembers returns the cheapest plan for one member after another; nil: a member has none. candidates has the ids of
// the runs that may be victims; nil: all runs on lent GPUs.
func (r *round) planMembers(members []Request, candidates map[string]bool) (plans []*reclaimPlan) {
	leaving := maps.Clone(r.reclaims.victims)
	for i := range members {
		d := newDemand(&members[i])
		var best *reclaimPlan
		for at := range r.hosts {
			if !r.hosts[at].isBlockedByRunsOnly(d) {
				continue
			}
			h := r.hosts[at].clone()
			if !d.request.IsGuaranteed { // check reservations for a start after the victims have ended
				h.calendar.start = r.now.Add(model.ReclaimWarningTime + maxStopTime)
			}
			for _, p := range plans {
				if p.host == at {
					h.allocate(p.demand, p.devices)
				}
			}
			if p := r.planOnHost(&h, d, leaving, candidates); p != nil && (best == nil || p.cost.compare(best.cost) < 0) {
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

// planOnHost returns the cheapest victims on a host; nil: there are none. leaving has the ids of the victims of other runs.
func (r *round) planOnHost(h *host, d *demand, leaving, candidates map[string]bool) *reclaimPlan {
	var ending, lent []*allocation
	for _, a := range r.allocationsOn(h) {
		switch {
		case isEnding(a.run) && a.hasEnd() || leaving[a.run.ID]: // a stopping run with no expected end is stuck
			ending = append(ending, &a)
		case a.run.IsReclaimableBy(d.request.Workspace) && !d.request.volume.hasFreeHost && (candidates == nil || candidates[a.run.ID]):
			lent = append(lent, &a)
		}
	}
	// The members of a gang end together, so one victim frees the resources of all members.
	without := func(victims []*allocation) *host {
		return h.without(ending, slices.DeleteFunc(slices.Clone(lent), func(a *allocation) bool {
			return !slices.ContainsFunc(victims, func(v *allocation) bool { return v == a || a.run.Group != "" && v.run.Group == a.run.Group })
		}))
	}
	fits := func(victims []*allocation) bool { return d.fitsOn(without(victims)) }
	if !fits(lent) {
		return nil
	}
	victims := chooseVictims(lent, fits)
	if !h.node.GPUPart.MayReclaimFrom(&d.request.Resources, runsOf(victims)) {
		return nil
	}
	cost := costOf(victims...)
	cost.moves = boolToInt(d.request.Node != h.node.ID)
	return &reclaimPlan{demand: d, host: h.index, devices: chooseDevices(d.candidateOn(without(victims))), victims: victims,
		stopped: state.WithGangs(r.view, runsOf(victims)), cost: cost}
}

// chooseVictims returns few and cheap runs whose end is enough. chooseVictims spares as many runs as possible, unwarned
// and small runs first, and then replaces each victim by a cheaper run where possible.
func chooseVictims(lent []*allocation, fits func(victims []*allocation) bool) []*allocation {
	victims := slices.SortedStableFunc(slices.Values(lent), func(a, b *allocation) int {
		x, y := costOf(a), costOf(b)
		return cmp.Or(cmp.Compare(y.unwarned, x.unwarned), cmp.Compare(x.gpuMilli, y.gpuMilli), y.compare(x))
	})
	victims = spareVictims(victims, fits)
	for i := range victims {
		for _, other := range lent {
			if slices.Contains(victims, other) || costOf(other).compare(costOf(victims[i])) >= 0 {
				continue
			}
			if changed := slices.Replace(slices.Clone(victims), i, i+1, other); fits(changed) {
				victims = changed
			}
		}
	}
	return spareVictims(victims, fits)
}

func runsOf(all []*allocation) []*model.Run {
	runs := make([]*model.Run, len(all))
	for i, a := range all {
		runs[i] = a.run
	}
	return runs
}

// victimCost is the harm of stopping some runs. Earlier fields matter more. A member of a gang counts as the whole gang.
// unwarned is the number of runs that haven't been warned of a stop yet.
type victimCost struct {
	unwarned, runs int
	gpuMilli       int64
	warnedUntil    time.Time // the latest end of a warning
	notPreemptible int       // runs that aren't preemptible
	interactive    int
	priority       int
	moves          int       // 0 on the host with the volume of the waiting run
	assigned       time.Time // of the oldest run: a younger run loses less work
}

func costOf(victims ...*allocation) (c victimCost) {
	for _, a := range victims {
		run, size := a.run, max(1, a.run.Size)
		c.runs += size
		c.gpuMilli += run.Resources.GPUMilli() * int64(size)
		c.notPreemptible += boolToInt(!run.Preemptible)
		c.interactive += boolToInt(run.Kind == model.KindInteractive)
		c.priority += run.Priority
		c.assigned = earlierTime(c.assigned, run.Times.Assigned)
		if w := run.Warnings.Of(model.ReasonReclaimed); w == nil {
			c.unwarned += size
		} else if w.EndsAt.After(c.warnedUntil) {
			c.warnedUntil = w.EndsAt
		}
	}
	return c
}

func (c victimCost) compare(o victimCost) int {
	return cmp.Or(cmp.Compare(c.unwarned, o.unwarned), cmp.Compare(c.runs, o.runs), cmp.Compare(c.gpuMilli, o.gpuMilli), c.warnedUntil.Compare(o.warnedUntil),
		cmp.Compare(c.notPreemptible, o.notPreemptible), cmp.Compare(c.interactive, o.interactive), cmp.Compare(c.priority, o.priority),
		cmp.Compare(c.moves, o.moves), o.assigned.Compare(c.assigned))
}
