package gpuhistory

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
)

// Observe copies runs and outages into the history from view, a snapshot of the replicated state. A run is one
// execution of an instance on a node. Observe ignores a view that's no newer than the last one.
func (s *Store) Observe(view state.View, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	epoch := view.Epoch()
	if !s.observedAt.Less(epoch) || view.Cluster() == nil {
		return
	}

	lanes := laneCache{view, map[string]lanes{}}
	addRun := func(run *model.Run) {
		if len(run.Devices) > 0 && !run.Times.Assigned.IsZero() {
			s.add(record{Run: describeRun(view, run, lanes.of(run.Node))})
		}
	}

	// Record the runs that have ended since the last view, unless they're too old to keep.
	for run := range view.RunsWrittenSince(s.observed) {
		if run.Times.Ended.After(now.Add(-Retention)) {
			addRun(run)
		}
	}

	// Record the active runs in every workspace.
	for w := range view.Workspaces("") {
		for run := range view.ActiveRuns(w.ID) {
			addRun(run)
		}
	}

	s.endForgottenRuns(view, now)
	s.observeOutages(view, lanes, now)

	s.observed = view
	s.observedAt = epoch
}

// endForgottenRuns marks runs as lost if they're active in the history but no longer in the state. That happens when
// an older backup is restored, or when this server was down or partitioned for longer than the state keeps finished
// runs. The real end time is unknown, so it uses now.
func (s *Store) endForgottenRuns(view state.View, now time.Time) {
	for id, r := range s.runs {
		if !r.Until.IsZero() {
			continue // already ended
		}
		if run := view.Run(id); run == nil || !run.Phase.IsActive() {
			ended := *r
			ended.Until = later(r.From, now).UTC()
			ended.Phase = model.PhaseLost
			s.add(record{Run: &ended})
		}
	}
}

// describeRun converts a run from the state to its history form, which identifies GPUs by timeline row (lane).
func describeRun(view state.View, run *model.Run, lanes lanes) *Run {
	r := &Run{
		Node: run.Node,
		LaneRun: timeline.LaneRun{
			From:      run.Times.Assigned.UTC(),
			Run:       run.ID,
			Instance:  run.Instance,
			Owner:     run.User,
			Workspace: run.Workspace,
			Kind:      run.Kind,
			ArrayID:   run.Array,
			Phase:     run.Phase,
			Rate:      run.Rate,
		},
	}

	if run.Phase.IsTerminal() {
		r.Until = run.Times.Ended.UTC()
		r.Cost = run.Cost
		r.IdleCost = run.IdleCost()
	}

	for _, held := range run.Devices {
		d := view.Device(held.UUID)
		index, ok := lanes.indexOf(d)
		if !ok {
			continue
		}

		r.GPUs = append(r.GPUs, index)
		r.GPUType = lanes[index].Type
		r.Slice = d.Profile
		r.FractionMilli = held.Milli % gpu.MilliPerDevice // a whole GPU is stored as 0
		if d.Parent != "" {
			// The run holds a MIG slice, or part of one, which is itself only part of the GPU.
			r.FractionMilli = max(1, lanes.portionOf(d, index)*held.Milli/gpu.MilliPerDevice)
		}
	}

	slices.Sort(r.GPUs)
	r.GPUs = slices.Compact(r.GPUs) // slices of the same GPU share a lane
	r.addNames(view, run)
	return r
}

// addNames fills in the display names that the state still knows.
func (r *Run) addNames(view state.View, run *model.Run) {
	if inst := state.InstanceOrTask(view, run.Instance); inst != nil {
		r.Name = inst.Name
		if inst.Run == run.ID {
			r.Owner = inst.Owner
		}
	}

	if array := view.Instance(run.Array); array != nil {
		r.Array = array.Name
	}
	if project := view.Project(run.Project); project != nil {
		r.Project = project.Title
	}
	if w := view.Workspace(run.Workspace); w != nil {
		r.WorkspaceSlug = w.Slug
	}
	if n := view.Node(run.Node); n != nil {
		r.NodeName = n.Name
	}
}
