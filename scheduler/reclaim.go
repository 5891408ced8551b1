package scheduler

import (
	"time"

	"berth/model"
	"berth/state"
)

// GPUs are borrowed in two cases: a run uses them beyond the guarantee of its workspace, or has overtaken a queued run that is
// overdue (model/queue_overtaking.go).
//
// A run with a claim to borrowed GPUs that fits nowhere reclaims them: the runs in its way, the victims, are warned and then
// stopped. Each round (one pass of the scheduler over the queue) chooses the victims again, and prefers the runs that are
// warned already.

// claim is the right of a waiting run to stop other runs. The zero value is the guarantee of the run's workspace.
type claim struct {
	waiting   *model.Run // set for a claim to the run's turn
	isLimited bool       // a limit holds the run back, so the arrays of its user make room too
	workspace string
	among     map[string]bool // ids of the only runs that a search considers; nil: all
}

func (c claim) isForTurn() bool { return c.waiting != nil }

// isBound reports whether the claim is that of an overdue run or of a priority, and not only one against own arrays.
func (c claim) isBound() bool {
	return c.isForTurn() && (!c.waiting.OverdueSince.IsZero() || c.waiting.Priority > 0)
}

func (c claim) mayStop(run *model.Run) bool {
	if c.among != nil && !c.among[run.ID] {
		return false
	}
	if !c.isForTurn() {
		return run.IsReclaimableBy(c.workspace)
	}
	return run.YieldsTo(c.waiting) && (c.isLimited || run.HasOvertaken(c.waiting) || !run.IsOwnSweepOf(c.waiting))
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
	left    map[string]int64   // by workspace: thousandths of GPUs that further runs may reclaim for the guarantee
	victims map[string]bool    // ids of the runs that the round has chosen, with their gangs
	failed  map[gangShape]bool // by reclaimShape: requests for which no victims exist
	count   int                // number of runs and gangs that reclaim GPUs
}

func newReclaims() reclaims {
	return reclaims{left: map[string]int64{}, victims: map[string]bool{}, failed: map[gangShape]bool{}}
}

// reclaim finds victims for a run, or for all ranks of a gang, and keeps their places free; nil: the runs have no claim,
// or borrowed GPUs don't help.
func (r *round) reclaim(ranks []Request) (decisions []Decision) {
	if r.isWithinGuarantee(&ranks[0], len(ranks)) {
		decisions = r.reclaimBy(ranks, claim{workspace: ranks[0].Workspace})
	}
	if decisions == nil && r.mayReclaimTurn(&ranks[0]) && !r.startsSoon(&ranks[0]) {
		decisions = r.reclaimTurn(ranks, false)
	}
	return decisions
}

func (r *round) reclaimTurn(ranks []Request, isLimited bool) []Decision {
	return r.reclaimBy(ranks, claim{waiting: r.view.Run(ranks[0].Run), isLimited: isLimited})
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

func (r *round) reclaimBy(ranks []Request, c claim) []Decision {
	shape := reclaimShape(&ranks[0], len(ranks), c)
	if r.reclaims.count >= maxReclaims || r.reclaims.failed[shape] {
		return nil
	}
	plans := r.planConnectedReclaim(ranks, c)
	if plans != nil && c.isForTurn() && !ranks[0].calendarInput.isConfined {
		plans = r.withLimitVictims(ranks, plans, c)
	}
	if plans == nil {
		r.reclaims.failed[shape] = true
		return nil
	}
	decisions := make([]Decision, len(plans))
	for i, p := range plans {
		decisions[i] = newDecision(p.demand, &r.hosts[p.host], p.devices)
	}
	if limit := r.checkReclaimAdmission(decisions); limit != nil && (!c.isForTurn() || model.Code(limit.Code) != model.CodeConcurrency) {
		for i := range decisions {
			decisions[i] = Decision{Run: decisions[i].Run, Reason: limit}
		}
		return decisions
	}
	victims := victimsOf(plans)
	for _, p := range plans {
		r.allocate(&r.hosts[p.host], p.demand, p.devices)
		r.hosts[p.host].updateTotals() // the devices may still be held
	}
	for _, v := range victims {
		r.reclaims.victims[v.ID] = true
	}
	r.reclaims.count++
	return r.awaitVictims(decisions, plans, c)
}

// reclaimForGang is reclaim for a gang that placeGang couldn't place.
func (r *round) reclaimForGang(ranks []*model.Run, failure gangFailure) []Decision {
	first := requestAt(r.view, ranks[0], r.now)
	// If all ranks fit, the obstacle isn't a lack of GPUs but, for example, a limit.
	if failure.fitting == len(ranks) || failure.reason.Final() || !r.mayReclaim(&first, len(ranks)) {
		return nil
	}
	return r.reclaim(r.rankRequests(ranks))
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

// useGuarantee subtracts the GPUs of a run that starts or reclaims GPUs from the rest of its workspace's guarantee. It
// skips a run for which an earlier round has reclaimed GPUs (IsGuaranteed).
func (r *round) useGuarantee(request *Request, d *Decision) {
	if !request.IsGuaranteed && !d.IsForTurn && (d.Reason == nil || d.Reason.Code == CodeWaitingForBorrowedGPUs) {
		r.reclaims.left[request.Workspace] = r.guaranteeLeft(request.Workspace) - request.Resources.GPUMilli()
	}
}

// mayReclaim reports whether a run has a claim to borrowed GPUs. size is the number of equal runs that start together.
func (r *round) mayReclaim(request *Request, size int) bool {
	return r.reclaims.count < maxReclaims && (r.isWithinGuarantee(request, size) || r.mayReclaimTurn(request))
}

// isWithinGuarantee reports whether a search for victims by the guarantee is allowed and worth a try.
func (r *round) isWithinGuarantee(request *Request, size int) bool {
	needs := request.Resources.GPUMilli() * int64(size)
	return needs > 0 && (request.IsGuaranteed || needs <= r.guaranteeLeft(request.Workspace)) && !r.reclaims.failed[reclaimShape(request, size, claim{})]
}

// mayReclaimTurn reports whether runs that have passed a run would make room for it, and a search is worth a try.
func (r *round) mayReclaimTurn(request *Request) bool {
	run := r.runOf(request)
	return run != nil && state.MayMakeRoom(r.view, run, false) && !r.reclaims.failed[reclaimShape(request, max(1, run.Size), claim{waiting: run})]
}

// reclaimShape is equal for requests with the same victims. Of a user's equal runs, an earlier run in the queue has the
// older claim to its turn, so later runs have no further victims.
func reclaimShape(request *Request, size int, c claim) gangShape {
	shape := gangShape{request.fitKey(), size}
	shape.rank.Workspace = request.Workspace
	if c.isForTurn() {
		shape.rank.User, shape.rank.Priority = request.User, request.Priority
		shape.rank.Run = string(c.waiting.Kind)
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
	end, areWarned := state.ReclaimEnd(victims, r.now)
	changesState := !areWarned || len(victims) > 0 && !end.After(r.now)
	startsBy := time.Time{}
	for _, v := range victims {
		if killed := end.Add(time.Duration(v.Spec.StopGrace) * time.Second); killed.After(startsBy) {
			startsBy = killed
		}
	}
	decisions := make([]Decision, len(places))
	for i, p := range plans {
		reason, run := p.reason(r.hosts[p.host].node.Name, c), r.view.Run(places[i].Run)
		changesState = changesState || run == nil || run.Guaranteed == c.isForTurn() || run.Message != reason.Message
		decisions[i] = Decision{Run: places[i].Run, Reason: reason, HasReservedPlace: true, Delay: places[i].Delay, IsForTurn: c.isForTurn(),
			Expected: &model.ExpectedPlace{Place: model.Place{Node: places[i].Node, Devices: places[i].Devices}, StartsBy: startsBy}}
	}
	if !changesState {
		return decisions
	}
	for i := range plans {
		s := state.Suggestion{Reclaims: true, ForTurn: c.isForTurn(), Node: places[i].Node, Devices: places[i].Devices}
		for _, a := range plans[i].victims {
			s.Preempt = append(s.Preempt, a.run.ID)
		}
		decisions[i].Preparation = s
	}
	return decisions
}
