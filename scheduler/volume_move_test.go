package scheduler_test

import (
	"fmt"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/statetest"
)

// TestCanMove checks which places count for a run on a broken GPU.
func TestCanMove(t *testing.T) {
	for name, c := range map[string]moveCase{
		"the only GPU":                 {gpus: []int{1}},
		"another GPU of the node":      {gpus: []int{2}, canMove: true},
		"another node":                 {gpus: []int{1, 1}, canMove: true},
		"a busy GPU":                   {gpus: []int{1, 1}, busy: true, canMove: true},
		"a node without GPUs":          {gpus: []int{1, 0}},
		"another broken GPU":           {gpus: []int{2}, broken: 2},
		"its volume can't move":        {gpus: []int{1, 1}, volume: "/home"},
		"its volume follows":           {gpus: []int{1, 1}, volume: "/home", hasFiles: true, canMove: true},
		"a gang whose volumes follow":  {gpus: []int{1, 2}, ranks: 2, volume: "/home", hasFiles: true, canMove: true},
		"volumes, but too few GPUs":    {gpus: []int{1, 1}, ranks: 2, volume: "/home", hasFiles: true},
		"it fails over":                {gpus: []int{1, 1}, volume: "/home", failover: 30, canMove: true},
		"a GPU beside its volume":      {gpus: []int{2, 0}, volume: "/home", canMove: true},
		"a gang on the GPUs that work": {gpus: []int{2, 1}, ranks: 2, canMove: true},
		"a gang with too few GPUs":     {gpus: []int{1, 1}, ranks: 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.start(t)
			if got := scheduler.NewPlanner().CanMove(s.View(), s.View().Run("r0")); got != c.canMove {
				t.Errorf("the run can move: %v", got)
			}
			for i := range c.gpus {
				s.MustPropose(t, &state.CordonNode{Node: fmt.Sprint("n", i), On: true}, statetest.Admin("root"), time.Unix(5, 0))
			}
			if scheduler.NewPlanner().CanMove(s.View(), s.View().Run("r0")) {
				t.Error("the run can move to a node that takes no new runs")
			}
		})
	}
}

// moveCase is a cluster in which the run r0 uses the first GPU of the first node.
type moveCase struct {
	gpus     []int  // number of GPUs of each node
	broken   int    // number of broken GPUs of the first node; 0: one
	busy     bool   // another run uses the first GPU of the second node
	volume   string // path
	hasFiles bool   // the node has created the volume
	ranks    int    // size of the gang, whose ranks are on different nodes; 0: no gang
	failover int    // seconds
	canMove  bool
}

func (c *moveCase) start(t *testing.T) *statetest.Store {
	s, at := statetest.New(), time.Unix(1, 0)
	s.MustPropose(t, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, state.Caller{Role: model.RoleSystem}, at)
	report := func(node int, r model.Report) {
		r.Node = fmt.Sprint("n", node)
		r.Stamp = model.BootTimestamp{BootID: "boot", BoottimeMS: int64(s.Index + 1)}
		s.MustPropose(t, &state.Report{Report: r}, statetest.Node(r.Node), at)
	}
	uuid := func(node, i int) string { return fmt.Sprintf("GPU-%d-%d", node, i) }
	for node, count := range c.gpus {
		inventory := &gpu.Inventory{Source: "nvml"}
		for i := range count {
			inventory.Devices = append(inventory.Devices, gpu.Info{UUID: uuid(node, i), Type: "T4", MemoryMiB: 16000})
		}
		report(node, model.Report{Devices: inventory, Ready: &model.Readiness{Ready: true},
			Facts: &model.NodeFacts{Name: fmt.Sprint("host", node), BootID: "boot", CPUMilli: 8000, MemoryMiB: 8000, StorageMiB: 8000, GPUSource: "nvml",
				GangAddress: fmt.Sprint("10.0.0.", node+1)}})
	}
	job := state.CreateInstance{ID: "i0", Run: "r0", Workspace: "ws", Name: "a",
		Kind: model.KindJob, Start: true, Policies: model.Policies{FailoverAfter: c.failover},
		Spec: model.RunSpec{Image: "demo", VolumePath: c.volume}, Resources: model.Resources{GPUCount: 1, CPUMilli: 100, MemoryMiB: 100, StorageMiB: 100}}
	place := &state.PlaceRuns{}
	for i := range max(1, c.ranks) {
		place.Placements = append(place.Placements, state.Placement{Run: fmt.Sprint("r", i),
			Suggestion: state.Suggestion{Node: fmt.Sprint("n", i), Devices: []model.DeviceAllocation{{UUID: uuid(i, 0), Milli: 1000}}}})
	}
	if c.ranks == 0 {
		s.MustPropose(t, &job, statetest.Admin("root"), at)
	} else {
		job.ID, job.Ranks = "i", []string{"r0", "r1"}
		s.MustPropose(t, &job, statetest.Admin("root"), at)
	}
	s.MustPropose(t, place, state.Caller{Role: model.RoleSystem}, at)
	for i, p := range place.Placements {
		report(i, model.Report{Volumes: []model.VolumeReport{{ID: p.Run, OnDisk: c.hasFiles}}})
	}
	if c.busy {
		job.ID, job.Run, job.Name = "i9", "r9", "b"
		s.MustPropose(t, &job, statetest.Admin("root"), at)
		s.MustPropose(t,
			statetest.PlaceRun("r9", state.Suggestion{Node: "n1", Devices: []model.DeviceAllocation{{UUID: uuid(1, 0), Milli: 1000}}}),
			state.Caller{Role: model.RoleSystem}, at)
	}
	for i := range max(1, c.broken) {
		report(0, model.Report{Health: []model.DeviceHealth{{Device: uuid(0, i), Health: gpu.Unhealthy, Reason: gpu.ReasonLost, Severity: gpu.Broken}}})
	}
	if run := s.View().Run("r0"); run.Phase != model.PhaseAssigned {
		t.Fatalf("the run is %s: %s", run.Phase, run.Message)
	}
	return s
}
