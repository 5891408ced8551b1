package scheduler

import (
	"time"

	"berth/model"
	"berth/state"
)

// The guarantee of a workspace is a number of GPUs that it owns. GPUs that other workspaces use beyond their own
// guarantees are lent.
//
// A run within the guarantee of its workspace that fits nowhere reclaims lent GPUs: the runs in its way, the victims,
// are warned and then stopped. Each round (one pass of the scheduler over the queue) chooses the victims again, and
// prefers the runs that are warned already.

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

// reclaimForGang is reclaim for a gang that placeGang couldn't place.
func (r *round) reclaimForGang(members []*model.Run, failure gangFailure) []Decision {
	first := requestAt(r.view, members[0], r.now)
	// If all members fit, the obstacle isn't a lack of GPUs but, for example, a limit.
	if failure.fitting == len(members) || failure.reason.Final() || !r.mayReclaim(&first, len(members)) {
		return nil
	}
	return r.reclaim(r.memberRequests(members))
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
	shape := gangShape{request.fitKey(), size}
	shape.member.Workspace = request.Workspace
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
func (r *round) awaitVictims(places []Decision, plans []*reclaimPlan, victims []*model.Run) []Decision {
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
		reason, run := p.reason(r.hosts[p.host].node.Name), r.view.Run(places[i].Run)
		changesState = changesState || run == nil || !run.Guaranteed || run.Message != reason.Message
		decisions[i] = Decision{Run: places[i].Run, Reason: reason, HasReservedPlace: true, Delay: places[i].Delay,
			Expected: &model.ExpectedPlace{Place: model.Place{Node: places[i].Node, Devices: places[i].Devices}, StartsBy: startsBy}}
	}
	if !changesState {
		return decisions
	}
	for i := range plans {
		s := state.Suggestion{Reclaims: true, Node: places[i].Node, Devices: places[i].Devices}
		for _, a := range plans[i].victims {
			s.Preempt = append(s.Preempt, a.run.ID)
		}
		decisions[i].Preparation = s
	}
	return decisions
}
