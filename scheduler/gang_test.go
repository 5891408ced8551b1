package scheduler_test

import (
	"fmt"
	"slices"
	"testing"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// gangs creates n gangs with three ranks in each of two workspaces.
func (r *replica) gangs(n int) {
	r.t.Helper()
	for _, ws := range []string{"one", "two"} {
		r.apply(model.RoleClusterAdmin, "root", &state.CreateWorkspace{ID: ws, Slug: ws, Plan: model.PlanScale})
		r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: ws, Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(10_000))}})
	}
	for i := range 2 * n {
		c := &state.CreateInstance{ID: fmt.Sprintf("i-%03d", i), Workspace: []string{"one", "two"}[i%2], Name: fmt.Sprint("gang-", i), Kind: model.KindJob,
			Resources: resourcesWithGPUs(1), Spec: model.RunSpec{Image: "demo:latest"}, Start: true}
		for rank := range 3 {
			id := fmt.Sprintf("%03d-%d", i, rank)
			c.Ranks = append(c.Ranks, id)
		}
		if res := r.apply(model.RoleClusterAdmin, "root", c); res.Err != nil {
			r.t.Fatal(res.Err)
		}
	}
}

// One round places all gangs. No gang is divided between two entries.
func TestEntriesHoldWholeGangs(t *testing.T) {
	r := newReplica(t, 0)
	r.join(25, 24)
	r.gangs(100)
	runOnce(t, newLoop(r), r)
	if got := r.assigned(); got != 600 {
		t.Errorf("one round placed %d of 600", got)
	}
}

// A gang that exceeds a limit takes no GPUs from other runs, neither in the log nor during the
// round.
func TestWaitingGangTakesNothing(t *testing.T) {
	r := newReplica(t, 3)
	r.start("small", 1, &state.Suggestion{Node: node, Devices: []model.DeviceAllocation{{UUID: "GPU-0", Milli: 1000}}})
	r.gangs(1)
	for _, ws := range []string{"one", "two"} {
		r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: ws, Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(2))}})
	}
	l := newLoop(r)
	for range 3 {
		runOnce(t, l, r)
		if d := r.dryRun(l.Planner, resourcesWithGPUs(2)); d.Node == "" {
			t.Errorf("the two GPUs that a gang of three can't use are refused: %s", d.Reason.Message)
		}
	}
	if why := scheduler.Explain(r.View(), r.View().Run("000-2")); why.Reason == nil || why.Reason.Message != r.View().Run("000-0").Message {
		t.Errorf("member 2 is explained by %+v, member 0 waits since %s", why.Reason, r.View().Run("000-0").Message)
	}
}

// gangAddress returns the address of a node, or an unused address for a new node.
func (s *scene) gangAddress(node string) string {
	if n := s.View().Node(node); n != nil && n.Facts.GangAddress != "" {
		return n.Facts.GangAddress
	}
	count := len(slices.Collect(s.View().Nodes())) + 1
	return fmt.Sprintf("10.0.%d.%d", count/256, count%256)
}

// block lets a gang without GPUs find that a node reaches none of the peers.
func (s *scene) block(node string, peers []string) {
	gang := job(0)
	gang.ID = fmt.Sprint("probe-", s.View().Index())
	gang.Workspace, gang.Name = "ws", fmt.Sprint("probe", s.View().Index())
	place, silent := &state.PlaceRuns{}, []int{}
	for rank, on := range append([]string{node}, peers...) {
		id := fmt.Sprintf("probe-%d-%d", s.View().Index(), rank)
		gang.Ranks, silent = append(gang.Ranks, id), append(silent, rank)
		place.Placements = append(place.Placements, state.Placement{Run: id, Suggestion: state.Suggestion{Node: on}})
	}
	s.admin(gang)
	s.must(model.RoleSystem, "system", place)
	report := func(r model.RunReport) {
		for _, p := range place.Placements {
			r.Run, r.Epoch = p.Run, s.View().Run(p.Run).Epoch
			s.report(p.Suggestion.Node, model.Report{Runs: []model.RunReport{r}})
			r.UnreachableRanks = nil
		}
	}
	report(model.RunReport{Phase: model.PhasePulling, Reason: model.ReasonWaitingForGang})
	report(model.RunReport{Phase: model.PhaseStopped, Reason: model.ReasonGangUnreachable, UnreachableRanks: silent})
	s.admin(&state.StopInstance{ID: gang.ID})
	s.describeChanges() // the transcript doesn't show this gang
}

// One node that reaches no other node doesn't use up the attempts to place a large gang.
func TestLargeGangAvoidsIsolatedNode(t *testing.T) {
	s := newScene(t)
	var nodes []string
	for i := range 80 {
		nodes = append(nodes, fmt.Sprintf("n%02d", i))
		s.node(nodes[i], 2)
	}
	s.command("workspace team")
	const isolated = 39
	s.block(nodes[isolated], nodes[:isolated])
	s.block(nodes[isolated], nodes[isolated+1:])
	s.command("gang team/large members=42 gpus=2")
	if run := s.runOf("team/large-0"); run.Node == "" {
		t.Errorf("the gang waits: %s", run.Message)
	}
}
