package scheduler_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/statetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// replica is a state with one node, and a log that applies entries at once.
type replica struct {
	t     testing.TB
	store *statetest.Store
	mu    sync.Mutex
	clock func() time.Time // time of the log; nil: one second per entry
}

const node = "node-1"

func newReplica(t testing.TB, devices int) *replica {
	t.Helper()
	r := &replica{t: t, store: statetest.New()}
	r.apply(model.RoleSystem, "", &state.InitCluster{ID: "cluster", Name: "test", Workspace: "ws"})
	inv := &gpu.Inventory{Source: "simulated"}
	for i := range devices {
		inv.Devices = append(inv.Devices, gpu.Info{UUID: fmt.Sprintf("GPU-%d", i), Type: "T4", Model: "Tesla T4", MemoryMiB: 16000, Minor: int64(i)})
	}
	r.apply(model.RoleNode, node, &state.Report{Report: model.Report{
		Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Devices: inv,
		Facts: &model.NodeFacts{Name: "host", BootID: "boot", CPUMilli: 64000, MemoryMiB: 64000, StorageMiB: 640000, GPUSource: "simulated"},
		Ready: &model.Readiness{Ready: true},
	}})
	return r
}

func (r *replica) apply(role model.Role, principal string, cmd state.Command) state.Result {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	at := time.Unix(int64(r.store.Index+1), 0)
	if r.clock != nil {
		at = r.clock()
	}
	res, err := r.store.Propose(cmd, state.Caller{Role: role, Principal: principal}, at)
	if err != nil && res.Err == nil {
		r.t.Fatal(err)
	}
	return res
}

// start creates and starts an instance with the name of its run, and places the run; nil: the run waits.
func (r *replica) start(run string, gpus int, s *state.Suggestion) {
	r.t.Helper()
	res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
		ID: "i-" + run, Workspace: "ws", Name: run, Kind: model.KindInteractive, Resources: resourcesWithGPUs(gpus),
		Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: run,
	})
	if res.Err != nil {
		r.t.Fatal(res.Err)
	}
	if s != nil {
		r.apply(model.RoleSystem, "", statetest.PlaceRun(run, *s))
	}
}

// dryRun returns where a new run would be placed.
func (r *replica) dryRun(p *scheduler.Planner, resources model.Resources) scheduler.Decision {
	return p.DryRun(r.View(), scheduler.Request{Run: "new", Resources: resources}, 1)[0]
}

func resourcesWithGPUs(gpus int) model.Resources {
	return model.Resources{GPUCount: gpus, CPUMilli: 100, MemoryMiB: 100}
}

// A replica implements scheduler.Cluster.
func (r *replica) View() state.View { return r.store.View() }

func (r *replica) RenewLeases(context.Context) error { return nil }

func (r *replica) ProposePlacements(_ context.Context, p []state.Placement) (applied func() error, err error) {
	r.apply(model.RoleSystem, "", &state.PlaceRuns{Placements: p})
	return func() error { return nil }, nil
}

func TestLoopPlacesWhatWaits(t *testing.T) {
	r := newReplica(t, 2)
	l := newLoop(r)
	for _, run := range []string{"a", "b", "c"} {
		r.start(run, 1, nil)
	}
	runOnce(t, l, r)
	for run, phase := range map[string]model.Phase{"a": "assigned", "b": "assigned", "c": "pending"} {
		if got := r.View().Run(run).Phase; got != phase {
			t.Errorf("run %s is %s, not %s", run, got, phase)
		}
	}
	if got := r.View().Run("c").Reason; got != string(scheduler.CodeWaitingForGPU) {
		t.Errorf("c waits for %q", got)
	}
	if got := r.View().Run("c").Blockers; len(got) != 1 {
		t.Errorf("the runs in the way of c are %v", got)
	}
	index := r.View().Index()
	runOnce(t, l, r)
	if r.View().Index() != index {
		t.Error("a second look proposed something although nothing had changed")
	}
}

// A higher budget starts the waiting tasks at once, and fills more GPUs than the queue has tasks of one array.
func TestLoopFollowsBudgetOfArray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 24)
		r.clock = time.Now
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := newLoop(r).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		for _, step := range []struct {
			cmd     state.Command
			running int
		}{
			{&state.SetPrice{Resource: "gpu", GPUType: "*", Amount: 2_400_000}, 0},
			{&state.CreateInstance{ID: "s", Workspace: "ws", Name: "s", Kind: model.KindJob, Resources: resourcesWithGPUs(1), Spec: model.RunSpec{Image: "demo:latest"},
				Start: true, JobArray: &model.ArraySpec{Indexes: "0-99"}, Budget: new(int64(20_000_000))}, 2},
			{&state.UpdateInstance{ID: "s", Budget: model.Some(int64(240_000_000))}, 24},
		} {
			if res := r.apply(model.RoleClusterAdmin, "root", step.cmd); res.Err != nil {
				t.Error(res.Err)
			}
			time.Sleep(time.Second) // the loop pauses between rounds
			if s := r.View().Instance("s"); s != nil && s.JobArray.Counts.Running != step.running {
				t.Errorf("after %T: %s, want %d running", step.cmd, s.Message, step.running)
			}
		}
		cancel()
		synctest.Wait()
	})
}

func TestLoopFailsWhatCanNeverRun(t *testing.T) {
	r := newReplica(t, 2)
	r.start("a", 3, nil)
	runOnce(t, newLoop(r), r)
	if run := r.View().Run("a"); run.Phase != model.PhaseFailed || run.Reason != string(scheduler.CodeCountImpossible) {
		t.Fatalf("run is %s (%s)", run.Phase, run.Reason)
	}
}

func TestLoopIsWokenByWhatGetsFree(t *testing.T) {
	r := newReplica(t, 1)
	l := newLoop(r)
	r.start("a", 1, nil)
	runOnce(t, l, r)
	r.start("b", 1, nil)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- l.Run(ctx) }()
	epoch := r.View().Run("a").Epoch
	r.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i-a"})
	r.apply(model.RoleNode, node, &state.Report{Report: model.Report{
		Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 2},
		Runs:     []model.RunReport{{Run: "a", Epoch: epoch, Phase: model.PhaseStopped}},
		Released: []model.DeviceRelease{{Device: "GPU-0", Run: "a", Epoch: epoch}},
	}})
	for view := r.View(); view.Run("b").Phase != model.PhaseAssigned; view = r.View() {
		if err := view.Wait(t.Context(), state.TopicRuns); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}

// A planner that updates its nodes suggests the same as a new planner, which reads all nodes.
func TestPlannerFollowsTheState(t *testing.T) {
	r := newReplica(t, 4)
	old := scheduler.NewPlanner()
	same := func(after string) {
		t.Helper()
		for _, gpus := range []int{0, 1, 2, 3, 4} {
			got, fresh := r.dryRun(old, resourcesWithGPUs(gpus)), r.dryRun(scheduler.NewPlanner(), resourcesWithGPUs(gpus))
			if diff := cmp.Diff(fresh, got); diff != "" {
				t.Errorf("%s, %d GPUs (-anew +followed):\n%s", after, gpus, diff)
			}
		}
	}
	report := func(node string, at int64, change func(*model.Report)) {
		t.Helper()
		report := model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: at}}
		change(&report)
		if res := r.apply(model.RoleNode, node, &state.Report{Report: report}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	same("at first")
	r.start("a", 2, nil)
	same("behind a waiting run")
	runOnce(t, &scheduler.Loop{Cluster: r, Planner: old, Log: slog.New(slog.DiscardHandler)}, r)
	same("after a start")
	report(node, 2, func(r *model.Report) {
		r.Health = []model.DeviceHealth{{Device: "GPU-3", Health: gpu.Unhealthy, Reason: "xid"}}
	})
	same("with a broken device")
	report("node-2", 1, func(r *model.Report) {
		r.Devices = &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{{UUID: "GPU-other", Type: "T4", Model: "Tesla T4", MemoryMiB: 16000}}}
		r.Facts = &model.NodeFacts{Name: "host-2", BootID: "boot", CPUMilli: 64000, MemoryMiB: 64000, StorageMiB: 640000, GPUSource: "simulated"}
		r.Ready = &model.Readiness{Ready: true}
	})
	same("with another node")
	r.apply(model.RoleSystem, "", &state.SetReachable{Node: node})
	same("without the first")
	for i := range 5000 { // more changes than the state remembers
		r.apply(model.RoleSystem, "", &state.SetReachable{Node: node, Reachable: i%2 == 0})
	}
	same("after a long time")
}

// The planner learns from active runs: if most runs accept only one GPU type, other runs get
// another type, even on an emptier node.
func TestPlannerLearnsFromTheState(t *testing.T) {
	const t4s, a100s = 20, 8
	r := newReplica(t, t4s)
	inv := &gpu.Inventory{Source: "simulated"}
	for i := range a100s {
		inv.Devices = append(inv.Devices, gpu.Info{UUID: fmt.Sprintf("A100-%d", i), Type: "A100", Model: "A100", MemoryMiB: 40000, Minor: int64(i)})
	}
	r.apply(model.RoleNode, "node-2", &state.Report{Report: model.Report{
		Node: "node-2", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Devices: inv,
		Facts: &model.NodeFacts{Name: "host-2", BootID: "boot", CPUMilli: 64000, MemoryMiB: 64000, StorageMiB: 640000, GPUSource: "simulated"},
		Ready: &model.Readiness{Ready: true},
	}})
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "ws", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(t4s))}})
	suggest := func() string { return r.dryRun(scheduler.NewPlanner(), resourcesWithGPUs(1)).Node }
	for i := range 16 {
		if got := suggest(); i == 15 && got != node {
			t.Errorf("before it knows enough it suggests %q", got)
		}
		resources := resourcesWithGPUs(1)
		resources.GPUType = "t4"
		run := fmt.Sprint("run-", i)
		res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
			ID: "i-" + run, Workspace: "ws", Name: run, Kind: model.KindInteractive, Resources: resources,
			Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: run,
		})
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		r.apply(model.RoleSystem, "", statetest.PlaceRun(run,
			state.Suggestion{Node: node, Devices: []model.DeviceAllocation{{UUID: fmt.Sprint("GPU-", i), Milli: 1000}}}))
	}
	if got := suggest(); got != "node-2" {
		t.Errorf("it suggests %q", got)
	}
}

func TestPlannerForgetsARemovedNode(t *testing.T) {
	r, p := newReplica(t, 1), scheduler.NewPlanner()
	r.apply(model.RoleNode, "node-2", &state.Report{Report: model.Report{ // the last server can't be removed
		Node: "node-2", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Facts: &model.NodeFacts{Name: "host-2", BootID: "boot", GPUSource: "none"},
	}})
	if d := r.dryRun(p, resourcesWithGPUs(1)); d.Node != node {
		t.Fatalf("%+v", d.Reason)
	}
	r.apply(model.RoleSystem, "", &state.SetReachable{Node: node})
	if res := r.apply(model.RoleClusterAdmin, "root", &state.RemoveNode{Node: node}); res.Err != nil {
		t.Fatal(res.Err)
	}
	if d := r.dryRun(p, resourcesWithGPUs(1)); d.Reason == nil || d.Reason.Code != scheduler.CodeKindAbsent {
		t.Errorf("%+v", d)
	}
}

// If a new run fits on a node but would exceed a limit, the explanation names the limit.
func TestExplainChecksTheLimitsOfANewRun(t *testing.T) {
	r := newReplica(t, 2)
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "ws", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1))}})
	r.start("first", 1, &state.Suggestion{Node: node, Devices: []model.DeviceAllocation{{UUID: "GPU-0", Milli: 1000}}})
	for workspace, denied := range map[string]bool{"ws": true, "": false} {
		d := scheduler.Explain(r.View(), &model.Run{Workspace: workspace, Resources: resourcesWithGPUs(1)})
		if (d.Reason != nil) != denied || denied && model.Code(d.Reason.Code) != model.CodeConcurrency {
			t.Errorf("workspace %q: %+v", workspace, d.Reason)
		}
	}
}
