package scheduler_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

func newLoop(r *replica) *scheduler.Loop {
	return &scheduler.Loop{Cluster: r, Planner: scheduler.NewPlanner(), Log: slog.New(slog.DiscardHandler), Now: time.Now}
}

// jobs creates a workspace that may run one job at a time, with one active and n pending jobs.
func (r *replica) jobs(n int) {
	r.t.Helper()
	r.apply(model.RoleClusterAdmin, "root", &state.CreateWorkspace{ID: "busy", Slug: "busy", Plan: model.PlanScale})
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "busy", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1))}})
	for i := range n + 1 {
		res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
			ID: fmt.Sprintf("i-job-%04d", i), Workspace: "busy", Name: fmt.Sprintf("job-%d", i), Kind: model.KindJob,
			Resources: resourcesWithGPUs(1), Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: fmt.Sprintf("job-%04d", i),
		})
		if res.Err != nil {
			r.t.Fatal(res.Err)
		}
	}
}

func runOnce(t testing.TB, l *scheduler.Loop, r *replica) {
	t.Helper()
	if _, err := l.RunOnce(t.Context(), r.View(), r.View().At()); err != nil {
		t.Fatal(err)
	}
}

// Jobs that exceed a limit delay no other runs, neither in the loop nor new runs, however many
// jobs there are.
func TestDeniedRunsDelayNobody(t *testing.T) {
	r := newReplica(t, 8)
	l := newLoop(r)
	r.jobs(300)
	for range 4 {
		runOnce(t, l, r)
	}
	if run := r.View().Run("job-0000"); run.Phase != model.PhaseAssigned {
		t.Fatalf("the first job is %s (%s)", run.Phase, run.Message)
	}
	if run := r.View().Run("job-0299"); run.Reason != string(model.CodeConcurrency) {
		t.Errorf("the last job waits for %q", run.Reason)
	}
	if d := r.dryRun(l.Planner, resourcesWithGPUs(1)); d.Node == "" {
		t.Errorf("a new run gets none of 7 free GPUs: %s", d.Reason.Message)
	}
	r.start("late", 1, nil)
	runOnce(t, l, r)
	if run := r.View().Run("late"); run.Phase != model.PhaseAssigned {
		t.Errorf("a run behind the denied ones is %s (%s)", run.Phase, run.Message)
	}
	index := r.View().Index()
	runOnce(t, l, r)
	if got := r.View().Index(); got != index {
		t.Errorf("%d entries were proposed although nothing had changed", got-index)
	}
}

// TestNewRunIsPlacedAtOnce requires that the loop places a new run without any delay, also while another run waits.
func TestNewRunIsPlacedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 3)
		r.start("large", 3, nil)
		r.start("waits", 1, nil)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := newLoop(r).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		began := time.Now()
		r.start("new", 0, nil)
		synctest.Wait()
		if run := r.View().Run("new"); run.Phase != model.PhaseAssigned || time.Since(began) > 0 {
			t.Errorf("after %s the run is %s: %s", time.Since(began), run.Phase, run.Message)
		}
		cancel()
		synctest.Wait()
	})
}

// Runs don't get devices of quarantined containers.
func TestBlockedDevicesAreNotOffered(t *testing.T) {
	r := newReplica(t, 2)
	r.apply(model.RoleNode, node, &state.Report{Report: model.Report{
		Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 2},
		Orphans: &[]model.Orphan{{Container: "stray", Devices: []string{"GPU-0"}}},
	}})
	if d := r.dryRun(scheduler.NewPlanner(), resourcesWithGPUs(1)); d.Node == "" || d.Devices[0].UUID != "GPU-1" {
		t.Errorf("suggested %+v", d)
	}
}

func TestExplainKnowsLimitsAndTheQueue(t *testing.T) {
	r := newReplica(t, 2)
	r.jobs(2)
	l := newLoop(r)
	runOnce(t, l, r)
	view := r.View()
	if d := scheduler.Explain(view, view.Run("job-0002")); d.Reason == nil || string(d.Reason.Code) != string(model.CodeConcurrency) {
		t.Errorf("a denied run: %+v", d)
	}
	r.start("first", 1, nil)
	r.start("second", 1, nil)
	view = r.View()
	if d := scheduler.Explain(view, view.Run("first")); d.Node == "" {
		t.Errorf("the next in the queue: %+v", d.Reason)
	}
	if d := scheduler.Explain(view, view.Run("second")); d.Reason == nil || d.Reason.Code != scheduler.CodeWaitingForGPU {
		t.Errorf("the one behind it: %+v", d)
	}
	if d := scheduler.Explain(view, &model.Run{Resources: resourcesWithGPUs(1)}); d.Reason == nil {
		t.Errorf("a new run: %+v", d)
	}
}

// proposals remembers the runs for which the loop has proposed a node.
type proposals struct {
	*replica
	runs []string
}

func (c *proposals) ProposePlacements(ctx context.Context, placements []state.Placement) (applied func() error, err error) {
	for _, p := range placements {
		if p.Suggestion.Node != "" {
			c.runs = append(c.runs, p.Run)
		}
	}
	return c.replica.ProposePlacements(ctx, placements)
}

// The loop proposes no placement that a limit on GPUs would refuse, neither of all users nor of one.
func TestGPULimitsInOneRound(t *testing.T) {
	for name, limits := range map[string]model.LimitChanges{
		"of the workspace": {GPUs: model.Some(int64(3))}, "of each user": {UserGPUs: model.Some(int64(3))},
	} {
		r := newReplica(t, 8)
		r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "ws", Limits: limits})
		for _, run := range []string{"a", "b", "c"} {
			r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{ID: "i-" + run, Run: run, Workspace: "ws", Name: run, Kind: model.KindJob, Start: true,
				Spec: model.RunSpec{Image: "demo:latest"}, Resources: resourcesWithGPUs(2)})
		}
		c := &proposals{replica: r}
		l := newLoop(r)
		l.Cluster = c
		runOnce(t, l, r)
		if !slices.Equal(c.runs, []string{"a"}) {
			t.Errorf("limit %s: %v got a place, one has room", name, c.runs)
		}
	}
}
