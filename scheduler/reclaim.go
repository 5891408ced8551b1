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

// A run within the guarantee of its workspace that fits nowhere reclaims lent GPUs: the runs in its way, the victims,
// are warned and then stopped. Each round chooses the victims again, and prefers the runs that are warned already.

// reclaims has what a round knows about guarantees.
type reclaims struct {
	left    map[string]int64   // by workspace: thousandths of GPUs that further runs may reclaim
	victims map[string]bool    // ids of the runs that the round has chosen, with their gangs
	failed  map[gangShape]bool // requests, with their workspace, for which no victims exist
	count   int                // number of runs and gangs that reclaim GPUs
}

func newReclaims() reclaims {
	return reclaims{left: map[string]int64{}, victims: map[string]bool{}, failed: map[gangShape]bool{}}
}

// maxReclaims is how many runs or gangs reclaim GPUs at a time. Each run or gang needs a search on all hosts in each
// round.
const maxReclaims = 64

func (r *round) guaranteeLeft(workspace string) int64 {
	left, isKnown := r.reclaims.left[workspace]
	if !isKnown {
		left = state.GuaranteeLeft(r.view, workspace)
		r.reclaims.left[workspace] = left
	}
	return left
}

// useGuarantee counts the GPUs of a run that starts or reclaims GPUs.
func (r *round) useGuarantee(request *Request, d *Decision) {
	if !request.IsGuaranteed && (d.Reason == nil || d.Reason.Code == CodeWaitingForLentGPUs) {
		r.reclaims.left[request.Workspace] = r.guaranteeLeft(request.Workspace) - request.Resources.GPUMilli()
	}
}

// mayReclaim reports whether a search for victims is allowed and worth a try. size is the number of equal runs that
// start together.
func (r *round) mayReclaim(request *Request, size int) bool {
	needs := request.Resources.GPUMilli() * int64(size)
	return needs > 0 && (request.IsGuaranteed || needs <= r.guaranteeLeft(request.Workspace)) &&
		r.reclaims.count < maxReclaims && !r.reclaims.failed[reclaimShape(request, size)]
}

func reclaimShape(request *Request, size int) gangShape {
	shape := gangShape{request.withoutOwner(), size}
	shape.member.Workspace = request.Workspace
	return shape
}

// reclaimForGang is reclaim for a gang that placeGang couldn't place.
func (r *round) reclaimForGang(members []*model.Run, failure gangFailure) []Decision {
	first := RequestForRun(r.view, members[0])
	if failure.fitting == len(members) || failure.reason.Final() || !r.mayReclaim(&first, len(members)) {
		return nil
	}
	requests := make([]Request, len(members))
	for i, m := range members {
		requests[i] = RequestForRun(r.view, m)
	}
	return r.reclaim(requests)
}

// reclaim finds victims for a run, or for all members of a gang, and keeps their places free; nil: the runs aren't
// within a guarantee, or lent GPUs don't help.
func (r *round) reclaim(members []Request) []Decision {
	if !r.mayReclaim(&members[0], len(members)) {
		return nil
	}
	plans := r.planConnectedReclaim(members)
	if plans == nil {
		r.reclaims.failed[reclaimShape(&members[0], len(members))] = true
		return nil
	}
	decisions := make([]Decision, len(plans))
	for i, p := range plans {
		decisions[i] = newDecision(p.demand, &r.hosts[p.host], p.devices)
	}
	if limit := r.checkReclaimAdmission(decisions); limit != nil {
		for i := range decisions {
			decisions[i] = Decision{Run: decisions[i].Run, Reason: limit}
		}
		return decisions
	}
	var victims []*model.Run
	for _, p := range plans {
		victims = append(victims, p.stopped...)
		r.allocate(&r.hosts[p.host], p.demand, p.devices)
		r.hosts[p.host].updateTotals() // the devices may still be held
	}
	for _, v := range victims {
		r.reclaims.victims[v.ID] = true
	}
	r.reclaims.count++
	return r.awaitVictims(decisions, plans, victims)
}

func (r *round) checkReclaimAdmission(places []Decision) *Reason {
	if len(places) > 1 {
		return r.checkGangAdmission(places, true)
	}
	return r.admit(places[0]).Reason
}

// awaitVictims returns the decisions that the runs wait for their places. The decisions name the victims only if the
// log entry would change something.
func (r *round) awaitVictims(places []Decision, plans []*reclaimPlan, victims []*model.Run) []Decision {
	end, areWarned := state.ReclaimEnd(victims, r.now)
	hasNews := !areWarned || len(victims) > 0 && !end.After(r.now)
	startsBy := time.Time{}
	for _, v := range victims {
		if killed := end.Add(time.Duration(v.Spec.StopGrace) * time.Second); killed.After(startsBy) {
			startsBy = killed
		}
	}
	decisions := make([]Decision, len(places))
	for i, p := range plans {
		reason, run := p.reason(r.hosts[p.host].node.Name), r.view.Run(places[i].Run)
		hasNews = hasNews || run == nil || !run.Guaranteed || run.Message != reason.Message
		decisions[i] = Decision{Run: places[i].Run, Reason: reason, HasReservation: true,
			Expected: &model.ExpectedPlace{Place: model.Place{Node: places[i].Node, Devices: places[i].Devices}, StartsBy: startsBy}}
	}
	for i := 0; i < len(plans) && hasNews; i++ {
		s := state.Suggestion{Reclaims: true, Node: places[i].Node, Devices: places[i].Devices}
		for _, a := range plans[i].victims {
			s.Preempt = append(s.Preempt, a.run.ID)
		}
		decisions[i].Preparation = s
	}
	return decisions
}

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
	text := "it is within the guaranteed GPUs of its workspace, and starts on %s when the runs in its way have ended: runs on lent GPUs get a warning of %s, then their grace time"
	if p.demand.request.Run == "" { // a dry run
		text = "it is within the guaranteed GPUs of its workspace, and would start on %s when the runs in its way have ended: runs on lent GPUs would get a warning of %s, then their grace time"
	}
	return &Reason{Code: CodeWaitingForLentGPUs, Message: fmt.Sprintf(text, node, words.Duration(model.ReclaimWarningTime))}
}

// planReclaim returns a plan for each member; nil: a member has none. The victims of a later member may leave room for
// an earlier member too, so planReclaim then tries to do without the victims of each member.
func (r *round) planReclaim(members []Request) []*reclaimPlan {
	plans := r.planMembers(members, nil)
	for i := 0; i < len(plans)-1; i++ {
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
			if !d.request.IsGuaranteed { // the run must still end before a reservation if it starts after its victims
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
		case isEnding(a.run) && a.hasEnd() || leaving[a.run.ID]: // a stopping run without an end is stuck
			ending = append(ending, &a)
		case a.run.IsReclaimableBy(d.request.Workspace) && (candidates == nil || candidates[a.run.ID]):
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
	if !d.request.Resources.MayStopAll(runsOf(victims)) {
		return nil
	}
	return &reclaimPlan{demand: d, host: h.index, devices: chooseDevices(d.candidateOn(without(victims))), victims: victims,
		stopped: state.WithGangs(r.view, runsOf(victims)), cost: costOf(victims...)}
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
type victimCost struct {
	unwarned, runs int
	gpuMilli       int64
	warnedUntil    time.Time // the latest end of a warning
	unprepared     int       // runs that aren't preemptible
	interactive    int
	priority       int
	assigned       time.Time // of the oldest run: a younger run loses less work
}

func costOf(victims ...*allocation) (c victimCost) {
	for _, a := range victims {
		run, size := a.run, max(1, a.run.Size)
		c.runs += size
		c.gpuMilli += run.Resources.GPUMilli() * int64(size)
		c.unprepared += boolToInt(!run.Preemptible)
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
		cmp.Compare(c.unprepared, o.unprepared), cmp.Compare(c.interactive, o.interactive), cmp.Compare(c.priority, o.priority), o.assigned.Compare(c.assigned))
}
