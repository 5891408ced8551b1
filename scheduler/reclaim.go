package scheduler

import (
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A run that fits nowhere, or that a limit holds back, may have a ground (model.Ground) to reclaim resources: the runs in
// its way, the victims, are warned and then stopped. Each round (one pass of the scheduler over the queue) chooses the
// victims again, and prefers the runs that are warned already.

// claim is the right of a waiting run to stop other runs.
type claim struct {
	ground     model.Ground
	waiting    *model.Run
	limited    bool            // a limit holds the run back
	overBudget bool            // the run fits, but a budget holds it back
	among      map[string]bool // ids of the only runs that a search considers; nil: all
}

func (c claim) mayStop(run *model.Run) bool {
	g := c.ground.Against(run, c.waiting)
	return g != 0 && (g != model.GroundOwnArray || c.limited) && (c.among == nil || c.among[run.ID])
}

// claimantOf is runOf, but returns a stand-in without an ID for a dry run.
func (r *round) claimantOf(request *Request) *model.Run {
	if run := r.runOf(request); run != nil {
		return run
	}
	return &model.Run{Workspace: request.Workspace, Priority: request.Priority}
}

// only returns the claim with no other victims than some runs.
func (c claim) only(victims []*model.Run) claim {
	c.among = map[string]bool{}
	for _, v := range victims {
		c.among[v.ID] = true
	}
	return c
}

// reclaims has what a round knows about borrowed GPUs.
type reclaims struct {
	left        map[string]int64            // by workspace: thousandths of GPUs that further runs may reclaim for the guarantee
	victims     map[string]bool             // ids of the runs that the round has chosen, with their gangs
	failed      map[claimShape]bool         // claims for which no victims exist
	count       int                         // number of runs and gangs that reclaim GPUs
	spared      map[claimShape][]*model.Run // victims that a run in a crash loop had to leave alone
	sparedUntil time.Time                   // when the first such wait ends
	ofBudget    []*model.Run                // runs that are waiting for their victims' money
	needless    int                         // searches that found that no run has to be stopped
}

func newReclaims() reclaims {
	return reclaims{
		left:    map[string]int64{},
		victims: map[string]bool{},
		failed:  map[claimShape]bool{},
		spared:  map[claimShape][]*model.Run{},
	}
}

// reclaim finds victims for a run, or for all ranks of a gang, and keeps their places free; nil: the runs have no claim,
// or stopping other runs doesn't help.
func (r *round) reclaim(ranks []Request, limited bool) []Decision {
	for g := model.GroundGuarantee; g.IsValid(); g++ {
		c := claim{ground: g, waiting: r.claimantOf(&ranks[0]), limited: limited}
		if !r.isWorthSearching(&ranks[0], len(ranks), c) || g == model.GroundTurn && !limited && r.startsSoon(&ranks[0]) {
			continue
		}
		if decisions := r.reclaimBy(ranks, c); decisions != nil {
			return decisions
		}
	}
	return nil
}

// minTurnTime is how long a run must be able to stay before a reservation stops it, so that other runs are stopped for its
// turn. A run that ends earlier needs only its own time.
const minTurnTime = 4 * time.Hour

// maxWaitWithoutReclaim is how long a run with a reserved place waits for a known start, rather than stop other runs.
const maxWaitWithoutReclaim = time.Hour

// startsSoon reports whether a run has a reserved place that gets free soon by itself.
func (r *round) startsSoon(request *Request) bool {
	if !request.HasReservedPlace || r.runOf(request).IsReclaiming() {
		return false
	}
	end := lastEnd(r.findBlockers(request))
	return !end.IsZero() && end.Sub(r.now) <= maxWaitWithoutReclaim
}

// maxNeedlessSearches limits the searches of a round that only find runs that are ending anyway.
const maxNeedlessSearches = 8

// findPlans returns a plan for each rank; nil: the claim is of no use.
func (r *round) findPlans(ranks []Request, c claim) []*reclaimPlan {
	plans := r.planConnectedReclaim(ranks, c)
	shape := r.shapeOf(&ranks[0], len(ranks), c)
	if plans != nil && c.waiting.ID != "" && !ranks[0].calendarInput.confined {
		plans = r.withLimitVictims(ranks, plans, c)
	}

	hasVictims := slices.ContainsFunc(plans, func(p *reclaimPlan) bool { return len(p.victims) > 0 })
	if plans != nil && !hasVictims && c.ground.Rule().FollowsQueue && !shape.claimed && !c.overBudget { // it waits its turn like any run
		r.reclaims.needless++
		r.reclaims.failed[shape] = r.reclaims.needless > maxNeedlessSearches
		return nil
	}

	r.reclaims.failed[shape] = plans == nil
	return plans
}

// spare returns the decisions to wait if a run's job has crashed too recently to stop victims, or else nil.
func (r *round) spare(ranks []Request, c claim, victims []*model.Run) (decisions []Decision) {
	until := state.SparedUntil(r.view, c.waiting, victims, r.now)
	if until.IsZero() {
		return nil
	}

	r.reclaims.sparedUntil = earlierTime(r.reclaims.sparedUntil, until)
	reason := &Reason{
		Code:    model.ReasonCrashLoop,
		Message: "waiting for resources: the last run exited early, so newly started runs won't be preempted until " + words.Time(until),
	}

	for i := range ranks {
		decisions = append(decisions, Decision{Run: ranks[i].Run, Reason: reason, Ground: c.ground})
	}
	return decisions
}

func (r *round) reclaimBy(ranks []Request, c claim) []Decision {
	shape := r.shapeOf(&ranks[0], len(ranks), c)
	if waits := r.spare(ranks, c, r.reclaims.spared[shape]); waits != nil { // saves a search for each equal run
		return waits
	}

	plans := r.findPlans(ranks, c)
	if plans == nil {
		return nil
	}

	decisions := make([]Decision, len(plans))
	for i, p := range plans {
		decisions[i] = newDecision(p.demand, &r.hosts[p.host], p.devices)
	}

	limit := r.checkReclaimAdmission(decisions)
	freesBudget := limit.isOfBudget() && c.ground == model.GroundPreemption && r.addBudgetVictims(plans, decisions, c)
	if waits := r.spare(ranks, c, victimsOf(plans)); waits != nil {
		r.reclaims.spared[shape] = victimsOf(plans)
		return waits
	}

	switch {
	case freesBudget:
		r.reclaims.ofBudget = append(r.reclaims.ofBudget, c.waiting)
	case c.overBudget:
		return nil
	case limit != nil && model.Code(limit.Code) != model.CodeConcurrency:
		for i := range decisions {
			decisions[i] = Decision{Run: decisions[i].Run, Reason: limit}
		}
		return decisions
	}

	for _, p := range plans {
		r.allocate(&r.hosts[p.host], p.demand, p.devices)
		r.hosts[p.host].updateTotals()                              // the devices may still be held
		for _, v := range append(runsOf(p.victims), p.stopped...) { // stopped lacks the runs that a forecast has started
			r.reclaims.victims[v.ID] = true
		}
	}

	r.reclaims.count++
	return r.awaitVictims(decisions, plans, c)
}

// reclaimForGang is reclaim for a gang that placeGang couldn't place.
func (r *round) reclaimForGang(ranks []*model.Run, failure gangFailure) []Decision {
	first := requestAt(r.view, ranks[0], r.now)
	if failure.reason.isOfBudget() && r.mayReclaim(&first, len(ranks)) {
		return r.reclaimBudget(r.rankRequests(ranks))
	}
	// If all ranks fit, the obstacle isn't a lack of GPUs but, for example, a limit.
	if failure.fitting == len(ranks) || failure.reason.Final() || !r.mayReclaim(&first, len(ranks)) {
		return nil
	}
	return r.reclaim(r.rankRequests(ranks), false)
}

// maxReclaims is how many runs or gangs reclaim GPUs at a time. Each run or gang needs a search on all hosts in each
// round.
const maxReclaims = 64

func (r *round) guaranteeLeft(workspace string) int64 {
	left, known := r.reclaims.left[workspace]
	if !known {
		left = state.GuaranteeLeft(r.view, workspace)
		r.reclaims.left[workspace] = left
	}
	return left
}

// useGuarantee subtracts the GPUs of a run that starts or reclaims GPUs from the rest of its workspace's guarantee. It
// skips a run for which an earlier round has reclaimed GPUs (IsGuaranteed).
func (r *round) useGuarantee(request *Request, d *Decision) {
	if !request.IsGuaranteed && (d.Reason == nil || d.HasReservedPlace && d.Ground == model.GroundGuarantee) {
		r.reclaims.left[request.Workspace] = r.guaranteeLeft(request.Workspace) - request.Resources.GPUMilli()
	}
}

// mayReclaim reports whether a run has any ground to stop others. size is the number of equal runs that start together.
func (r *round) mayReclaim(request *Request, size int) bool {
	for g := model.GroundGuarantee; g.IsValid(); g++ {
		if r.isWorthSearching(request, size, claim{ground: g, waiting: r.claimantOf(request)}) {
			return true
		}
	}
	return false
}

// isWorthSearching reports whether a search for victims is allowed and could succeed.
func (r *round) isWorthSearching(request *Request, size int, c claim) bool {
	var hasGround bool
	if needs := request.Resources.GPUMilli() * int64(size); c.ground == model.GroundGuarantee {
		hasGround = (!c.limited || state.HasGround(r.view, c.waiting, c.ground, true)) &&
			needs > 0 && (request.IsGuaranteed || needs <= r.guaranteeLeft(request.Workspace))
	} else {
		hasGround = state.HasGround(r.view, c.waiting, c.ground, c.limited)
	}
	return hasGround && r.reclaims.count < maxReclaims && !r.reclaims.failed[r.shapeOf(request, size, c)] &&
		(!c.ground.Rule().FollowsQueue || r.limitRooms.checkKept(request) == nil)
}

// claimShape is equal for claims with the same victims. Of a user's equal runs, an earlier run in the queue has the
// older claim to its turn, so later runs have no further victims.
type claimShape struct {
	gangShape
	ground     model.Ground
	claimed    bool // by an earlier round
	overBudget bool
	budget     string // the job, if it has its own budget
}

func (r *round) shapeOf(request *Request, size int, c claim) claimShape {
	shape := claimShape{gangShape{r.refusalKey(request), size}, c.ground, c.waiting.ClaimedGround() == c.ground, c.overBudget, c.waiting.BudgetID()}
	shape.rank.Workspace = request.Workspace
	shape.rank.Priority = request.Priority
	if c.limited || c.overBudget || size > 1 || c.ground == model.GroundTurn {
		shape.rank.User = request.User
	}
	return shape
}

func (r *round) checkReclaimAdmission(places []Decision) *Reason {
	if len(places) > 1 {
		return r.checkGangAdmission(places, true)
	}
	return r.admit(places[0]).Reason
}

// awaitVictims returns a decision for each reclaiming run: wait until the victims are gone. The decisions name the
// victims only if the state must change: to warn the victims, to stop them, or to update the waiting run.
func (r *round) awaitVictims(places []Decision, plans []*reclaimPlan, c claim) []Decision {
	victims := victimsOf(plans)
	end, areWarned := state.ReclaimEnd(c.ground, victims, r.now)
	changesState := !areWarned || len(victims) > 0 && !end.After(r.now)
	startsBy := time.Time{}
	for _, v := range victims {
		if killed := end.Add(time.Duration(v.Spec.StopGrace) * time.Second); killed.After(startsBy) {
			startsBy = killed
		}
	}

	decisions := make([]Decision, len(places))
	for i, p := range plans {
		reason := p.reason(r.hosts[p.host].node.Name, c)
		run := r.view.Run(places[i].Run)
		changesState = changesState || run == nil || run.Message != reason.Message ||
			run.ClaimedGround() != c.ground || run.Guaranteed != (c.ground == model.GroundGuarantee)

		decisions[i] = Decision{
			Run:              places[i].Run,
			Reason:           reason,
			HasReservedPlace: true,
			Delay:            places[i].Delay,
			Ground:           c.ground,
			Expected: &model.ExpectedPlace{
				Place:    model.Place{Node: places[i].Node, Devices: places[i].Devices},
				StartsBy: startsBy,
			},
		}
	}

	if !changesState {
		return decisions
	}

	for i := range plans {
		s := state.Suggestion{
			Kind:    state.SuggestMakeRoom,
			Ground:  c.ground,
			Node:    places[i].Node,
			Devices: places[i].Devices,
		}

		for _, a := range plans[i].victims {
			s.Victims = append(s.Victims, a.run.ID)
		}
		decisions[i].Preparation = s
	}
	return decisions
}
