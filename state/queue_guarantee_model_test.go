package state

import (
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"berth/model"
)

// guarantees changes a guarantee, or lets a new run reclaim the GPUs of any active run, whether the rule allows it or not.
func (m *modelRun) guarantees(t *rapid.T) {
	var holders []*model.Run
	for r := range m.view().AllRuns() {
		if r.Phase.IsActive() && len(r.Devices) > 0 {
			holders = append(holders, r)
		}
	}
	workspace, root := oneOf(t, m.workspaceIDs()), Caller{Role: model.RoleClusterAdmin, Principal: "root"}
	if len(holders) > 0 && upTo(t, 3, "own workspace") > 0 { // few limits and runs, so that the new run is mostly admitted
		if workspace = "owner"; m.view().Workspace(workspace) == nil {
			m.do(t, &CreateWorkspace{ID: workspace, Slug: workspace}, root)
		}
	}
	if len(holders) == 0 || coin.Draw(t, "change") {
		change := model.LimitChanges{GuaranteedGPUs: one(t,
			[]model.Optional[int64]{some[int64](2), some[int64](1), {Set: true}, some[int64](3), some[int64](6)}, "GPUs")}
		m.do(t, &UpdateWorkspace{ID: workspace, Limits: change}, m.caller(t, model.RoleClusterAdmin))
	}
	if len(holders) == 0 {
		return
	}
	victim := one(t, holders, "victim")
	if upTo(t, 2, "passes") == 0 {
		m.passWaitingRun(t, victim)
		return
	}
	c := &CreateInstance{ID: m.newID(t, "i", nil), Run: m.newID(t, "r", nil), Workspace: workspace, Kind: model.KindJob, Start: true,
		Spec: model.RunSpec{Image: "i", Stoppable: true}, Resources: victim.Resources, Policies: model.Policies{Priority: one(t, []int{0, 5}, "priority")}}
	c.Name = c.ID
	m.do(t, c, root)
	s := Suggestion{Kind: SuggestPreempt, PreemptReason: model.PreemptForGuarantee, Node: victim.Node, Devices: victim.Devices,
		Victims: []string{victim.ID}, Message: "soon"}
	if rarely(t, "any ground") {
		s.PreemptReason = one(t, []model.PreemptReason{model.PreemptOvertakers, model.PreemptOwnArray, model.PreemptForPriority, 0, 99}, "ground")
	} else if victim.Preemptible && victim.Priority < c.Priority {
		s.PreemptReason = model.PreemptForPriority
	}
	if rarely(t, "all runs") {
		s.Victims = idsOf(slices.Collect(m.view().NodeRuns(victim.Node)))
	}
	for range one(t, []int{2, 1, 3}, "rounds") {
		m.do(t, &PlaceRuns{Placements: []Placement{placement(m.view(), c.Run, s)}}, Caller{Role: model.RoleSystem})
		m.now += one(t, []int64{60e6, 59e6, 100e6}, "wait")
	}
	if reason := m.view().Run(victim.ID).StopReason; reason == model.ReasonGPUsReclaimed || reason == model.ReasonPreempted {
		m.report(t, victim.Node, func(r *model.Report) {
			r.Runs = []model.RunReport{{Run: victim.ID, Epoch: victim.Epoch, Phase: model.PhaseStopped, Reason: reason}}
		})
	}
	if !rarely(t, "keeps waiting") {
		m.do(t, &DeleteInstance{ID: c.ID}, root)
	}
}

// passWaitingRun lets a run wait for the GPUs of an active run. That run ends, a smaller run takes its GPUs, and the
// waiting run reclaims them, whether the rule allows it or not.
func (m *modelRun) passWaitingRun(t *rapid.T, old *model.Run) {
	system := Caller{Role: model.RoleSystem}
	submit := func(resources model.Resources, priority int) *CreateInstance {
		c := &CreateInstance{ID: m.newID(t, "i", nil), Run: m.newID(t, "r", nil), Workspace: old.Workspace, Kind: model.KindJob, Start: true,
			Spec: model.RunSpec{Image: "i", Stoppable: true}, Resources: resources, Policies: model.Policies{Priority: priority}}
		c.Name = c.ID
		m.do(t, c, rootCaller)
		return c
	}
	suggest := func(run string, s Suggestion) {
		m.do(t, &PlaceRuns{Placements: []Placement{placement(m.view(), run, s)}}, system)
	}
	larger := old.Resources
	larger.StorageMiB++
	waiting := submit(larger, one(t, []int{5, 5, 0}, "priority"))
	suggest(waiting.Run, Suggestion{Kind: SuggestOverdue})
	m.report(t, old.Node, func(r *model.Report) {
		r.Runs = []model.RunReport{{Run: old.ID, Epoch: old.Epoch, Phase: model.PhaseSucceeded}}
		for _, d := range old.Devices {
			r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: old.ID, Epoch: old.Epoch})
		}
	})
	overtaking := submit(old.Resources, one(t, []int{0, 0, 0, 5}, "priority"))
	suggest(overtaking.Run, Suggestion{Node: old.Node, Devices: old.Devices})
	for range 2 {
		suggest(waiting.Run, Suggestion{Kind: SuggestPreempt, PreemptReason: model.PreemptOvertakers, Node: old.Node, Devices: old.Devices,
			Victims: []string{overtaking.Run}})
		m.now += 60e6
	}
	m.do(t, &DeleteInstance{ID: waiting.ID}, rootCaller)
}

func (p paths) noteGuarantee(before View, old, r *model.Run) {
	if old == nil {
		ended := before.Run(r.Replaces)
		p.count(ended != nil && ended.StopReason == model.ReasonGPUsReclaimed, "waits anew after giving GPUs back")
		return
	}
	p.count(r.Guaranteed && !old.Guaranteed && old.Phase.IsActive(), "became guaranteed")
	p.count(r.Warnings.Of(model.ReasonGPUsReclaimed) != nil && old.Warnings.Of(model.ReasonGPUsReclaimed) == nil, "warned about lent GPUs")
	p.count(r.Warnings.Of(model.ReasonGPUsReclaimed) == nil && old.Warnings.Of(model.ReasonGPUsReclaimed) != nil, "keeps lent GPUs after a warning")
	p.count(r.StopReason == model.ReasonGPUsReclaimed && old.StopReason == "", "gave GPUs back")
	p.count(r.StopReason == model.ReasonGPUsReclaimed && old.StopReason == "" && !r.OvertookAt.IsZero(), "made room for a passed run")
}

func gpuMilliOf(r *model.Run) int64 { return int64(r.Resources.GPUCount * r.Resources.MilliPerGPU()) }

// guaranteesHold: the guaranteed runs of a workspace have at most its guarantee, no other run would fit into the rest,
// and only a lower guarantee takes the protection from an active run.
func guaranteesHold(before, after View, _ Command) error {
	left, unprotected := map[string]int64{}, map[[2]string]int64{} // by workspace, and by workspace and run or gang
	for w := range after.Workspaces("") {
		left[w.ID] = w.GuaranteedMilli()
	}
	for r := range after.AllRuns() {
		old := before.Run(r.ID)
		switch {
		case r.Phase.IsTerminal():
		case r.Guaranteed:
			if left[r.Workspace] -= gpuMilliOf(r); left[r.Workspace] < 0 || r.Warnings.Of(model.ReasonGPUsReclaimed) != nil && !mayYield(r) {
				return fmt.Errorf("I27: run %s is guaranteed with %d thousandths of GPUs left, and the warning %+v",
					r.ID, left[r.Workspace], r.Warnings.Of(model.ReasonGPUsReclaimed))
			}
		case old != nil && old.Guaranteed && old.Phase.IsActive() &&
			after.Workspace(r.Workspace).GuaranteedMilli() >= before.Workspace(r.Workspace).GuaranteedMilli():
			return fmt.Errorf("I27: run %s isn't guaranteed any more", r.ID)
		case r.Phase.IsActive() && r.Desired == model.RunDesiredRunning && r.Group != "":
			unprotected[[2]string{r.Workspace, r.Group}] += gpuMilliOf(r)
		case r.Phase.IsActive() && r.Desired == model.RunDesiredRunning:
			unprotected[[2]string{r.Workspace, r.ID}] = gpuMilliOf(r)
		}
	}
	for key, milli := range unprotected {
		if milli > 0 && milli <= left[key[0]] {
			return fmt.Errorf("I27: %s fits into the guarantee of %s, but isn't guaranteed", key[1], key[0])
		}
	}
	return nil
}

// guaranteesCovered: no entry raises the sum of the guarantees above the number of GPUs.
func guaranteesCovered(before, after View, _ Command) error {
	sum := func(v View) (milli int64) {
		for w := range v.Workspaces("") {
			milli += w.GuaranteedMilli()
		}
		return milli
	}
	left := sum(after)
	for d := range after.Devices() {
		if d.Parent == "" {
			left -= 1000
		}
	}
	if left > 0 && sum(after) > sum(before) {
		return fmt.Errorf("I27: %d thousandths of GPUs are guaranteed that don't exist", left)
	}
	return nil
}

// reclaimsHold: a run loses borrowed GPUs only after a warning, only for a run with a right to them, and without using up a
// restart.
func reclaimsHold(before, after View, cmd Command) error {
	c, _ := cmd.(*PlaceRuns)
	for old, r := range changes(before, after, runs) {
		if r == nil {
			continue
		}
		if old == nil {
			if ended := after.Run(r.Replaces); ended != nil && ended.StopReason == model.ReasonGPUsReclaimed &&
				ended.Phase == model.PhaseStopped && r.Group == "" && r.Restarts > ended.Restarts {
				return fmt.Errorf("I28: run %s has used up a restart for lent GPUs", r.ID)
			}
			continue
		}
		stopped := r.StopReason == model.ReasonGPUsReclaimed && old.StopReason != r.StopReason
		warned := r.Warnings.Of(model.ReasonGPUsReclaimed) != nil && (old.Warnings.Of(model.ReasonGPUsReclaimed) == nil ||
			!old.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt.Equal(r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt))
		switch {
		case !stopped && !warned:
		case c == nil || !slices.ContainsFunc(c.Placements, func(p Placement) bool { return isEntitled(before, &p, old) }):
			return fmt.Errorf("I28: run %s (guaranteed: %v) loses its GPUs by %T", r.ID, old.Guaranteed, cmd)
		case warned && r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt.Sub(after.At()) < time.Minute,
			stopped && (old.Warnings.Of(model.ReasonGPUsReclaimed) == nil || old.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt.After(after.At())):
			return fmt.Errorf("I28: run %s loses its GPUs at %s without a full warning: %+v, %+v",
				r.ID, after.At(), old.Warnings.Of(model.ReasonGPUsReclaimed), r.Warnings.Of(model.ReasonGPUsReclaimed))
		}
	}
	return nil
}

// isEntitled reports whether a placement is for a run that may take the GPUs of a victim.
func isEntitled(v View, p *Placement, victim *model.Run) bool {
	run := v.Run(p.Run)
	if run == nil || p.Suggestion.Kind != SuggestPreempt || run.Phase != model.PhasePending || victim.Guaranteed && run.Workspace != victim.Workspace {
		return false
	}
	if p.Suggestion.PreemptReason != model.PreemptForGuarantee {
		hasOvertaken := !victim.OvertookAt.IsZero() && (run.Priority > max(0, victim.Priority) && !victim.Times.Assigned.Before(run.Since) ||
			run.Priority >= victim.Priority && !run.OverdueSince.IsZero() && !victim.Times.Assigned.Before(run.OverdueSince))
		return hasOvertaken || victim.Preemptible && victim.Priority < run.Priority ||
			victim.Array != "" && victim.User == run.User && run.Kind == model.KindInteractive
	}
	elsewhere := gpuMilliOf(victim) == 0 || victim.Group == "" && p.Suggestion.Node != victim.Node
	if run.Workspace == victim.Workspace || elsewhere && !hasClusterLimit(v) {
		return false
	}
	held := heldByScope(v)[RunScope{Workspace: run.Workspace}].Resources.GPUMilli
	return run.Guaranteed || held+gpuMilliOf(run) <= v.Workspace(run.Workspace).GuaranteedMilli()
}

// mayYield reports whether a run within a guarantee can have to make room for a run of its own workspace.
func mayYield(r *model.Run) bool { return !r.OvertookAt.IsZero() || r.Array != "" || r.Preemptible }
