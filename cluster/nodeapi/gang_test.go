package nodeapi

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// reportAs sends a report of any node.
func (c *fakeCluster) reportAs(node string, r model.Report) {
	c.t.Helper()
	r.Node, r.Stamp = node, model.BootTimestamp{BootID: "boot-1", BoottimeMS: 2}
	if err := c.server(node).Report(c.t.Context(), r); err != nil {
		c.t.Fatal(err)
	}
}

// newClusterWithGang returns a cluster with the nodes 1 to 3, in which the runs run-0 and run-1 of a gang are placed on
// the nodes 1 and 2.
func newClusterWithGang(t *testing.T) *fakeCluster {
	c := newCluster(t, 0)
	for _, n := range []string{"1", "2", "3"} {
		c.reportAs("node-"+n, model.Report{Ready: &model.Readiness{Ready: true},
			Facts: &model.NodeFacts{Name: "host-" + n, BootID: "boot-1", CPUMilli: 8000, MemoryMiB: 8000, GangAddress: "10.0.0." + n}})
	}
	job := createInstance("train", nil)
	job.ID, job.Ranks, job.Kind, job.Resources.GPUCount = "inst", []string{"run-0", "run-1"}, model.KindJob, 0
	c.propose(job, admin)
	c.propose(&state.PlaceRuns{Placements: []state.Placement{
		{Run: "run-0", Suggestion: state.Suggestion{Node: "node-1"}}, {Run: "run-1", Suggestion: state.Suggestion{Node: "node-2"}},
	}}, system)
	return c
}

func TestAssignmentOfGangRank(t *testing.T) {
	tier.Invariant(t)
	c := newClusterWithGang(t)
	ranks := []model.AssignedRank{{Name: "train-0", Node: "host-1", Address: "10.0.0.1", VNI: 1},
		{Name: "train-1", Node: "host-2", Address: "10.0.0.2", VNI: 2}}
	for rank, node := range []string{"node-1", "node-2"} {
		got := assignments(t, c.server(node), gpu.Epoch{}).Upsert[0].Gang
		if got == nil || got.Rank != rank || !cmp.Equal(got.Ranks, ranks) {
			t.Errorf("%s learns of the gang %+v", node, got)
		}
	}
	if view := assignments(t, c.server("node-3"), gpu.Epoch{}); len(view.Upsert) != 0 {
		t.Errorf("a node without a member learns %+v", view.Upsert)
	}
}

func TestAssignmentHasAttempt(t *testing.T) {
	c := newClusterWithGang(t)
	if got := assignments(t, c.server("node-2"), gpu.Epoch{}).Upsert[0].Attempt; got != 1 {
		t.Errorf("the attempt is %d, want 1", got)
	}
}

// The report of the last rank reaches the nodes of all ranks, whichever server they ask.
func TestEndOfGangWaitReachesAllNodes(t *testing.T) {
	c := newClusterWithGang(t)
	first := c.server("node-1")
	view := assignments(t, first, gpu.Epoch{})
	for _, step := range []struct {
		reason        string
		before, after model.GangWait
	}{{model.ReasonWaitingForGang, model.GangAwaitsContainers, model.GangAwaitsPings}, {model.ReasonGangConnected, model.GangAwaitsPings, ""}} {
		for i, want := range []model.GangWait{step.before, step.after} {
			run := c.View().Run([]string{"run-0", "run-1"}[i])
			c.reportAs(run.Node, model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: model.PhasePulling, Reason: step.reason}}})
			if view = assignments(t, first, view.At); view.Upsert[0].GangWait != want {
				t.Fatalf("after %s of %s, node-1 waits for %q, want %q", step.reason, run.ID, view.Upsert[0].GangWait, want)
			}
		}
	}
}
