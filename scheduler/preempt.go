package scheduler

import (
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A run that doesn't fit anywhere, or that a limit holds back, may have a reason (model.PreemptReason) to preempt the
// runs in its way. Those runs, the victims, are warned and then stopped. Each round (a pass over the queue) chooses the
// victims afresh, but prefers runs that have already been warned.
//
// The functions here take a slice of ranks, which is either a single run or all the runs of a gang that start together.
// One reason to preempt is a guarantee: a number of GPUs that a workspace can take back from other workspaces.

// claim is a waiting run's right to preempt other runs.
type claim struct {
	preemptReason model.PreemptReason
	waiting       *model.Run
	overLimit     bool // a concurrency limit holds the run back
	overBudget    bool // the run fits, but a budget holds it back

	// allowedVictims restricts the victims to the runs with these IDs. If it's nil, any run is considered.
	allowedVictims map[string]bool
}

// canStop reports whether the claim allows run to be preempted.
func (c claim) canStop(run *model.Run) bool {
	reason := c.preemptReason.Against(run, c.waiting)
	if reason == 0 { // the claim's reason doesn't apply to this run
		return false
	}
	if reason == model.PreemptOwnArray && !c.overLimit { // this reason only serves to get under a limit
		return false
	}
	return c.allowedVictims == nil || c.allowedVictims[run.ID]
}

// claimantOf returns the run that made the request. Unlike runOf, it returns a stand-in with no ID for a dry run.
func (r *round) claimantOf(request *Request) *model.Run {
	if run := r.runOf(request); run != nil {
		return run
	}
	return &model.Run{Workspace: request.Workspace, Priority: request.Priority}
}

// only returns a copy of the claim that is restricted to the given victims.
func (c claim) only(victims []*model.Run) claim {
	c.allowedVictims = map[string]bool{}
	for _, v := range victims {
		c.allowedVictims[v.ID] = true
	}
	return c
}

// preemptions is the preemption state of a round.
type preemptions struct {
	guaranteeLeft  map[string]int64            // unused guarantee in thousandths of a GPU, keyed by workspace
	victims        map[string]bool             // IDs of the victims chosen so far, including the rest of their gangs
	failed         map[claimShape]bool         // claims for which no victims were found
	count          int                         // number of runs and gangs that are preempting others
	spared         map[claimShape][]*model.Run // victims that a crash-looping run may not preempt yet
	sparedUntil    time.Time                   // the earliest time that a spared victim can be preempted
	awaitingBudget []*model.Run                // runs that are waiting for their victims to free up budget
	needless       int                         // number of searches that needed no victims (see findPlans)
}

func newPreemptions() preemptions {
	return preemptions{
		guaranteeLeft: map[string]int64{},
		victims:       map[string]bool{},
		failed:        map[claimShape]bool{},
		spared:        map[claimShape][]*model.Run{},
	}
}

// preempt finds victims for a run, or for all ranks of a gang, and holds the places that they will free. It returns nil
// if the run has no reason to preempt, or if preempting wouldn't help. overLimit is true if a limit holds the run back.
func (r *round) preempt(ranks []Request, overLimit bool) []Decision {
	// Try each reason in order. PreemptForGuarantee is the first.
	for reason := model.PreemptForGuarantee; reason.IsValid(); reason++ {
		c := claim{preemptReason: reason, waiting: r.claimantOf(&ranks[0]), overLimit: overLimit}
		if !r.isWorthSearching(&ranks[0], len(ranks), c) {
			continue
		}
		if reason == model.PreemptOvertakers && !overLimit && r.startsSoon(&ranks[0]) {
			continue
		}

		if decisions := r.preemptFor(ranks, c); decisions != nil {
			return decisions
		}
	}
	return nil
}

// minStayAfterPreempting applies when a run preempts the runs that overtook it in the queue. To justify that, the run
// must be able to stay this long before a reservation stops it. A shorter run only needs enough time to finish.
const minStayAfterPreempting = 4 * time.Hour

// maxWaitWithoutPreemption is how soon a run's reserved place must free up for the run to wait instead of preempting.
const maxWaitWithoutPreemption = time.Hour

// startsSoon reports whether the run has a reserved place that will soon free up on its own.
func (r *round) startsSoon(request *Request) bool {
	if !request.HasReservedPlace || r.runOf(request).IsPreempting() {
		return false
	}
	end := lastEnd(r.findBlockers(request))
	return !end.IsZero() && end.Sub(r.now) <= maxWaitWithoutPreemption
}

// maxNeedlessSearches limits how many of a round's searches may find only runs that are finishing anyway. Beyond the
// limit, such a search counts as failed, so that it isn't repeated for identical claims.
const maxNeedlessSearches = 8

// findPlans returns a preemption plan for each rank, or nil if the claim doesn't help. It records the outcome under the
// claim's shape, so that identical claims can skip a search that has failed.
func (r *round) findPlans(ranks []Request, c claim) []*preemptionPlan {
	plans := r.planConnectedPreemption(ranks, c)
	shape := r.shapeOf(&ranks[0], len(ranks), c)

	// The victims must also make room under the concurrency limits. Those limits don't apply to a run that is confined
	// to the GPUs of its own reservations.
	dryRun := c.waiting.ID == ""
	if plans != nil && !dryRun && !ranks[0].calendarInput.confined {
		plans = r.withLimitVictims(ranks, plans, c)
	}
	if plans == nil {
		r.preemptions.failed[shape] = true
		return nil
	}

	// Plans have no victims if the runs in the way are finishing anyway. Such plans are needless, unless the run is
	// waiting for the victims of an earlier round, or has yet to choose victims that free up budget.
	hasVictims := slices.ContainsFunc(plans, func(p *preemptionPlan) bool { return len(p.victims) > 0 })
	needsPlans := hasVictims || shape.alreadyPreempting || c.overBudget
	if !needsPlans && c.preemptReason.Rule().FollowsQueue {
		// The reason doesn't let the run jump the queue, so it waits in line like any other.
		r.preemptions.needless++
		r.preemptions.failed[shape] = r.preemptions.needless > maxNeedlessSearches
		return nil
	}

	r.preemptions.failed[shape] = false
	return plans
}

// spareFromCrashLoop protects victims from a job that keeps crashing. If the job has crashed too recently to preempt
// them, it returns a decision to wait for each rank. Otherwise, it returns nil.
func (r *round) spareFromCrashLoop(ranks []Request, c claim, victims []*model.Run) (decisions []Decision) {
	until := state.SparedUntil(r.view, c.waiting, victims, r.now)
	if until.IsZero() {
		return nil
	}

	r.preemptions.sparedUntil = earlierTime(r.preemptions.sparedUntil, until)
	reason := &Reason{
		Code: model.ReasonCrashLoop,
		Message: "waiting for resources: the last run exited early, so newly started runs won't be preempted until " +
			words.Time(until),
	}

	for i := range ranks {
		decisions = append(decisions, Decision{Run: ranks[i].Run, Reason: reason, PreemptReason: c.preemptReason})
	}
	return decisions
}

// preemptFor is like preempt for a single claim.
func (r *round) preemptFor(ranks []Request, c claim) []Decision {
	// If an identical run has just had to spare its victims, skip the search.
	shape := r.shapeOf(&ranks[0], len(ranks), c)
	if waits := r.spareFromCrashLoop(ranks, c, r.preemptions.spared[shape]); waits != nil {
		return waits
	}

	plans := r.findPlans(ranks, c)
	if plans == nil {
		return nil
	}

	decisions := make([]Decision, len(plans))
	for i, p := range plans {
		decisions[i] = newDecision(p.demand, &r.nodes[p.node], p.devices)
	}

	// A budget may deny the run at these places. A higher priority can preempt more runs to free up the money.
	denial := r.checkPreemptionAdmission(decisions)
	freesBudget := false
	if denial.isBudgetDenial() && c.preemptReason == model.PreemptForPriority {
		freesBudget = r.addBudgetVictims(plans, decisions, c)
	}

	if waits := r.spareFromCrashLoop(ranks, c, victimsOf(plans)); waits != nil {
		r.preemptions.spared[shape] = victimsOf(plans)
		return waits
	}

	if freesBudget {
		r.preemptions.awaitingBudget = append(r.preemptions.awaitingBudget, c.waiting)
		return r.commitPreemption(decisions, plans, c)
	}
	if c.overBudget { // the whole point was to free up budget, and that didn't work
		return nil
	}

	// Stopping the victims can get the run under a concurrency limit. Any other denial would remain, so give up.
	if denial != nil && model.Code(denial.Code) != model.CodeConcurrency {
		for i := range decisions {
			decisions[i] = Decision{Run: decisions[i].Run, Reason: denial}
		}
		return decisions
	}
	return r.commitPreemption(decisions, plans, c)
}

// commitPreemption holds the places that the plans will free, and records the victims so that later runs know that
// they're leaving. It returns a decision for each rank to wait for its victims.
func (r *round) commitPreemption(places []Decision, plans []*preemptionPlan, c claim) []Decision {
	for _, p := range plans {
		r.allocate(&r.nodes[p.node], p.demand, p.devices)
		r.nodes[p.node].updateTotals() // the victims may still hold the devices

		// p.stopped isn't enough, because it omits runs that only a simulation has started.
		for _, v := range append(runsOf(p.victims), p.stopped...) {
			r.preemptions.victims[v.ID] = true
		}
	}

	r.preemptions.count++
	return r.awaitVictims(places, plans, c)
}

// preemptForGang is like preempt for a gang that placeGang couldn't place.
func (r *round) preemptForGang(ranks []*model.Run, failure gangFailure) []Decision {
	first := requestAt(r.view, ranks[0], r.now)
	if failure.reason.isBudgetDenial() && r.canPreempt(&first, len(ranks)) {
		return r.preemptForBudget(r.rankRequests(ranks))
	}

	// If all ranks fit, the obstacle isn't a lack of GPUs but, for example, a limit.
	if failure.fitting == len(ranks) || failure.reason.Final() || !r.canPreempt(&first, len(ranks)) {
		return nil
	}
	const overLimit = false // the gang lacks capacity, not headroom under a limit
	return r.preempt(r.rankRequests(ranks), overLimit)
}

// maxPreemptions limits how many runs or gangs can preempt others at a time. Each one costs a search of every node in
// every round.
const maxPreemptions = 64

// guaranteeLeft returns how much of a workspace's guarantee is still unused in this round, in thousandths of a GPU.
func (r *round) guaranteeLeft(workspace string) int64 {
	left, known := r.preemptions.guaranteeLeft[workspace]
	if !known {
		left = state.GuaranteeLeft(r.view, workspace)
		r.preemptions.guaranteeLeft[workspace] = left
	}
	return left
}

// useGuarantee counts a run's GPUs against its workspace's guarantee if the run is starting, or is preempting others to
// claim the guarantee. It skips a run that already claimed the guarantee in an earlier round.
func (r *round) useGuarantee(request *Request, d *Decision) {
	if request.IsGuaranteed {
		return
	}

	starts := d.Reason == nil
	preempts := d.HasReservedPlace && d.PreemptReason == model.PreemptForGuarantee
	if starts || preempts {
		left := r.guaranteeLeft(request.Workspace) - request.Resources.GPUMilli()
		r.preemptions.guaranteeLeft[request.Workspace] = left
	}
}

// canPreempt reports whether the run has any reason to preempt others. size is the number of identical runs that start
// together.
func (r *round) canPreempt(request *Request, size int) bool {
	for reason := model.PreemptForGuarantee; reason.IsValid(); reason++ {
		c := claim{preemptReason: reason, waiting: r.claimantOf(request)}
		if r.isWorthSearching(request, size, c) {
			return true
		}
	}
	return false
}

// isWorthSearching reports whether a search for victims is allowed and could succeed.
func (r *round) isWorthSearching(request *Request, size int, c claim) bool {
	if !r.hasPreemptReason(request, size, c) {
		return false
	}
	if r.preemptions.count >= maxPreemptions || r.preemptions.failed[r.shapeOf(request, size, c)] {
		return false
	}

	// A run that has to respect the queue order can't take headroom under a GPU limit that is kept for an earlier run.
	return !c.preemptReason.Rule().FollowsQueue || r.headroom.checkKept(request) == nil
}

// hasPreemptReason reports whether the claim's reason applies to the run.
func (r *round) hasPreemptReason(request *Request, size int, c claim) bool {
	if c.preemptReason != model.PreemptForGuarantee {
		return state.HasPreemptReason(r.view, c.waiting, c.preemptReason, c.overLimit)
	}
	if c.overLimit && !state.HasPreemptReason(r.view, c.waiting, c.preemptReason, true) {
		return false
	}

	// The run must fit in what is left of the guarantee, unless it has already claimed its part.
	needs := request.Resources.GPUMilli() * int64(size)
	return needs > 0 && (request.IsGuaranteed || needs <= r.guaranteeLeft(request.Workspace))
}

// claimShape is a cache key for claims that would find the same victims. Among a user's identical runs, the earlier one
// in the queue has been overtaken for longer, so the later ones can't have any additional victims.
type claimShape struct {
	gangShape
	preemptReason     model.PreemptReason
	alreadyPreempting bool // the run already preempted for this reason in an earlier round
	overBudget        bool
	budget            string // the job's ID, if it has its own budget
}

func (r *round) shapeOf(request *Request, size int, c claim) claimShape {
	shape := claimShape{
		gangShape:         gangShape{r.refusalKey(request), size},
		preemptReason:     c.preemptReason,
		alreadyPreempting: c.waiting.ActivePreemptReason() == c.preemptReason,
		overBudget:        c.overBudget,
		budget:            c.waiting.BudgetID(),
	}
	shape.rank.Workspace = request.Workspace
	shape.rank.Priority = request.Priority

	dependsOnUser := c.overLimit || c.overBudget || size > 1 || c.preemptReason == model.PreemptOvertakers
	if dependsOnUser {
		shape.rank.User = request.User
	}
	return shape
}

// checkPreemptionAdmission returns the limit or budget that would deny a run or gang at the given places, if any.
func (r *round) checkPreemptionAdmission(places []Decision) *Reason {
	if len(places) > 1 {
		return r.checkGangAdmission(places, true /* later */)
	}
	return r.admit(places[0]).Reason
}

// awaitVictims returns a decision for each preempting run to wait until its victims are gone. The decisions only name
// the victims, in Preparation, if the cluster state has to change: to warn the victims, to stop them, or to update the
// waiting run.
func (r *round) awaitVictims(places []Decision, plans []*preemptionPlan, c claim) []Decision {
	victims := victimsOf(plans)
	end, warned := state.PreemptionEnd(c.preemptReason, victims, r.now)
	dueToStop := len(victims) > 0 && !end.After(r.now)
	changesState := !warned || dueToStop

	// The run can start once the longest grace period is over.
	var startsBy time.Time
	for _, v := range victims {
		grace := time.Duration(v.Spec.StopGrace) * time.Second
		startsBy = laterTime(startsBy, end.Add(grace))
	}

	decisions := make([]Decision, len(places))
	for i, p := range plans {
		reason := p.reason(r.nodes[p.node].info.Name, c)
		run := r.view.Run(places[i].Run)
		upToDate := run != nil &&
			run.Message == reason.Message &&
			run.ActivePreemptReason() == c.preemptReason &&
			run.Guaranteed == (c.preemptReason == model.PreemptForGuarantee)
		if !upToDate {
			changesState = true
		}

		decisions[i] = Decision{
			Run:              places[i].Run,
			Reason:           reason,
			HasReservedPlace: true,
			Delay:            places[i].Delay,
			PreemptReason:    c.preemptReason,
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
			Kind:          state.SuggestPreempt,
			PreemptReason: c.preemptReason,
			Node:          places[i].Node,
			Devices:       places[i].Devices,
		}

		for _, a := range plans[i].victims {
			s.Victims = append(s.Victims, a.run.ID)
		}
		decisions[i].Preparation = s
	}
	return decisions
}
