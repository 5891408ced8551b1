package scheduler_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// join adds nodes with a number of GPUs each.
func (r *replica) join(nodes, devices int) {
	r.t.Helper()
	for i := range nodes {
		name := fmt.Sprint("other-", i)
		inv := &gpu.Inventory{Source: "simulated"}
		for j := range devices {
			inv.Devices = append(inv.Devices,
				gpu.Info{UUID: fmt.Sprintf("%s-GPU-%d", name, j), Type: "T4", Model: "Tesla T4", MemoryMiB: 16000, Index: j, Minor: int64(j)})
		}
		r.apply(model.RoleNode, name, &state.Report{Report: model.Report{
			Node: name, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Devices: inv,
			Facts: &model.NodeFacts{Name: name, BootID: "boot", CPUMilli: 64000, MemoryMiB: 64000, StorageMiB: 640000, GPUSource: "simulated"},
			Ready: &model.Readiness{Ready: true},
		}})
	}
}

// nodesOf returns the nodes of all decisions, and the code of the last reason.
func nodesOf(decisions []scheduler.Decision) (nodes []string) {
	for _, d := range decisions {
		if d.Reason != nil {
			nodes = append(nodes, string(d.Reason.Code))
		} else {
			nodes = append(nodes, d.Node)
		}
	}
	return nodes
}

func TestDryRun(t *testing.T) {
	r := newReplica(t, 2)
	r.join(1, 4)
	p := scheduler.NewPlanner()
	dry := func(gpus, count int) []string {
		t.Helper()
		return nodesOf(p.DryRun(r.View(), scheduler.Request{Resources: resourcesWithGPUs(gpus)}, count))
	}
	check := func(what string, got []string, want ...string) {
		t.Helper()
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
	}
	const other, full, absent = "other-0", "waiting_for_gpu", "gpu_count_impossible"
	check("more than any node has", dry(5, 1), absent)
	check("three pairs", dry(2, 3), node, other, other)
	for range 2 { // the second dry run gives the same result
		check("a fourth", dry(2, 9), node, other, other, full)
	}
	r.start("waits", 4, nil)
	check("behind one that waits", dry(2, 3), node, full)
	r.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i-waits"})
	check("once it waits no more", dry(2, 9), node, other, other, full)
}

// A dry run names the place that the loop gives to the run, whatever dry runs came before.
func TestDryRunAgreesWithLoop(t *testing.T) {
	r := newReplica(t, 8)
	r.join(3, 8)
	asked := scheduler.NewPlanner()
	for i, gpus := range []int{1, 2, 4, 1, 8, 2, 1, 4, 3} {
		request := scheduler.Request{Run: fmt.Sprint("run-", i), Resources: resourcesWithGPUs(gpus)}
		d := asked.DryRun(r.View(), request, 1)[0]
		asked.DryRun(r.View(), scheduler.Request{Resources: resourcesWithGPUs(1)}, 20)
		r.start(request.Run, gpus, nil)
		runOnce(t, newLoop(r), r)
		run := r.View().Run(request.Run)
		if diff := cmp.Diff(run.Devices, d.Devices); run.Node != d.Node || diff != "" {
			t.Errorf("%d: placed on %s, asked %s\n%s", i, run.Node, d.Node, diff)
		}
	}
}

// The goal is 50 ms. The first dry run after a start, and after thousands of changes, reads all
// nodes.
func BenchmarkDryRun(b *testing.B) {
	const nodes = 10_000
	r := newReplica(b, 8)
	r.join(nodes-1, 8)
	if res := r.apply(model.RoleClusterAdmin, "root",
		&state.UpdateWorkspace{ID: "ws", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(nodes))}}); res.Err != nil {
		b.Fatal(res.Err)
	}
	for i := range 2000 {
		name := fmt.Sprintf("other-%d", i)
		r.start(fmt.Sprint("run-", i), 1+i%2, &state.Suggestion{Node: name,
			Devices: []model.DeviceAllocation{{UUID: name + "-GPU-0", Milli: 1000}, {UUID: name + "-GPU-1", Milli: 1000}}[:1+i%2]})
	}
	b.Run("the first", func(b *testing.B) {
		for b.Loop() {
			scheduler.NewPlanner().DryRun(r.View(), scheduler.Request{Resources: resourcesWithGPUs(2)}, 3)
		}
	})
	for _, test := range []struct {
		name        string
		gpus, count int
	}{
		{"three", 2, 3},
		{"what fits nowhere", 16, 1},
		{"a thousand", 1, 1000},
	} {
		b.Run(test.name, func(b *testing.B) {
			p := scheduler.NewPlanner()
			request := scheduler.Request{Resources: resourcesWithGPUs(test.gpus)}
			p.DryRun(r.View(), request, 1)
			for b.Loop() {
				p.DryRun(r.View(), request, test.count)
			}
		})
	}
}

func TestDryRunReservesNothing(t *testing.T) {
	r := newReplica(t, 2)
	r.start("small", 1, nil)
	runOnce(t, newLoop(r), r)
	d := scheduler.NewPlanner().DryRun(r.View(), scheduler.Request{Resources: resourcesWithGPUs(2)}, 1)[0]
	if d.Reason == nil || !strings.Contains(d.Reason.Message, "2 GPUs on host, which would be reserved for this run; 1 free now") {
		t.Errorf("the answer is %+v", d.Reason)
	}
}

// TestDryRunOfWaitingRun checks that the answer has the place and the latest start of a run that would wait, if
// the end of the run before it is known.
func TestDryRunOfWaitingRun(t *testing.T) {
	r := newReplica(t, 1)
	r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
		ID: "i-short", Workspace: "ws", Name: "short", Kind: model.KindJob, Resources: resourcesWithGPUs(1),
		Spec: model.RunSpec{Image: "demo:latest", MaxDuration: 3600}, Start: true, Run: "short",
	})
	runOnce(t, newLoop(r), r)
	e := scheduler.NewPlanner().DryRun(r.View(), scheduler.Request{Resources: resourcesWithGPUs(1)}, 1)[0].Expected
	if e == nil || e.Node == "" || len(e.Devices) != 1 {
		t.Fatalf("the expected place is %+v", e)
	}
	if wait := e.StartsBy.Sub(r.View().At()); wait < time.Hour || wait > 2*time.Hour {
		t.Errorf("the run before ends after an hour, and the new run starts within %s", wait)
	}
}

// TestVolumeKeepsItsStorage requires that nothing waits for the storage of a run whose volume stays after the run.
func TestVolumeKeepsItsStorage(t *testing.T) {
	for path, expected := range map[string]bool{"": true, "/home": false} {
		r := newReplica(t, 0)
		large := model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 400_000}
		r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
			ID: "i-short", Workspace: "ws", Name: "short", Kind: model.KindJob, Resources: large,
			Spec: model.RunSpec{Image: "demo:latest", MaxDuration: 3600, VolumePath: path}, Start: true, Run: "short",
		})
		runOnce(t, newLoop(r), r)
		if d := r.dryRun(scheduler.NewPlanner(), large); d.Reason == nil || (d.Expected != nil) != expected {
			t.Errorf("volume %q: %+v, expected place %+v", path, d.Reason, d.Expected)
		}
	}
}
