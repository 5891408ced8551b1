package scheduler

import (
	"slices"

	"berth/model"
	"berth/scheduler/queue"
	"berth/scheduler/score"
	"berth/state"
)

// DryRun returns where up to count identical runs would be placed now, behind all waiting runs. It stops after the
// first run that fits nowhere, since the rest would wait for the same reason. It doesn't reserve anything.
func (p *Planner) DryRun(view state.View, request Request, count int) (decisions []Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.cache.update(view, &p.scores)
	p.updateMix(view)
	r := newRound(view, view.At(), p.cache.nodes, &p.scores)
	defer p.markNodesStale(r)

	// This stand-in only serves to find the request's position in the queue.
	run := &model.Run{
		ID:        request.Run,
		Workspace: request.Workspace,
		User:      request.User,
		Priority:  request.Priority,
		Resources: request.Resources,
	}

	r.holdKeptPlaces() // resources that are kept for restarting runs aren't free
	eligible := queue.Whole(view).Eligible(view, view.At(), nil)
	r.placeRunsAhead(eligible, run)

	for range count {
		d := r.place(&request)
		d = r.withMoveObstacle(&request, d)
		decisions = append(decisions, d)
		if d.Reason != nil {
			break
		}
	}
	return decisions
}

// placeRunsAhead places the runs that are ahead of run in the queue. eligible is the queue, which doesn't have to
// include run.
func (r *round) placeRunsAhead(eligible []*model.Run, run *model.Run) {
	// Runs that fit on the GPUs of their own reservation are placed first, whatever their position in the queue.
	if len(r.calendar.nodes) > 0 {
		sorted := queue.Sort(r.view, slices.Clone(eligible))
		r.placeReservationHolders(sorted)
	}

	for _, earlier := range queue.Ahead(r.view, eligible, run) {
		request := requestAt(r.view, earlier, r.now)
		r.placeNext(&request)
	}
}

// Explain returns where run would be placed now, or why it has to wait. If run has no ID, this is a dry run.
func Explain(view state.View, run *model.Run) Decision {
	if run.NotBefore.After(view.At()) {
		return Decision{Run: run.ID, Reason: &Reason{Code: model.ReasonRestartBackoff, Message: run.Message}}
	}

	// A limit or a volume may keep the run out of the queue altogether. Eligible calls back for each such run.
	var reason *Reason
	eligible := queue.Whole(view).Eligible(view, view.At(), func(r *model.Run, s state.Suggestion) {
		if r.ID == run.ID {
			reason = &Reason{Code: Code(s.Reason), Message: s.Message}
		}
	})
	if reason != nil {
		return Decision{Run: run.ID, Reason: reason}
	}

	// Replay the queue up to the run, on a fresh copy of the nodes.
	cache := nodeCache{}
	scores := &score.Scorer{Mix: countRequests(view)}
	cache.update(view, scores)
	r := newRound(view, view.At(), cache.nodes, scores)
	r.holdKeptPlaces()
	r.placeRunsAhead(eligible, run)

	request := RequestForRun(view, run)
	d := r.place(&request)
	d = r.withMoveObstacle(&request, d)
	if d.Reason != nil {
		return d
	}
	if view.Workspace(run.Workspace) == nil {
		return d // without a workspace, there's no admission to check
	}

	// The run fits, but a limit or budget may still deny it on this node and these devices.
	suggestion := &state.Suggestion{Node: d.Node, Devices: d.Devices}
	if denial := view.CheckAdmission(run, suggestion, view.At()); denial != nil {
		return Decision{Run: run.ID, Reason: &Reason{Code: Code(denial.Code), Message: denial.Message}}
	}
	return d
}
