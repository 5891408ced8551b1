package scheduler_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/fit"
	"berth/test/support/tier"
)

// createDelayedRestart creates an instance whose run has failed, and returns its next run,
// which waits for its restart.
func (r *replica) createDelayedRestart(volume string) *model.Run {
	r.t.Helper()
	res := r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
		ID: "i-again", Workspace: "ws", Name: "again", Kind: model.KindInteractive,
		Resources: model.Resources{GPUCount: 1, CPUMilli: 100, MemoryMiB: 100, StorageMiB: 1000},
		Spec:      model.RunSpec{Image: "demo:latest", VolumePath: volume}, Start: true, Run: "again",
		Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartAlways}},
	})
	if res.Err != nil {
		r.t.Fatal(res.Err)
	}
	runOnce(r.t, newLoop(r), r)
	r.report(model.Report{
		Runs:     []model.RunReport{{Run: "again", Epoch: r.View().Run("again").Epoch, Phase: model.PhaseFailed}},
		Released: []model.DeviceRelease{{Device: "GPU-0", Run: "again", Epoch: r.View().Run("again").Epoch}},
	})
	next := r.View().Run(r.View().Instance("i-again").Run)
	if next.Reason != model.ReasonRestartBackoff {
		r.t.Fatalf("the run that follows: %+v", next)
	}
	return next
}

func (r *replica) report(report model.Report) {
	r.t.Helper()
	report.Node, report.Stamp = node, model.BootTimestamp{BootID: "boot", BoottimeMS: int64(r.store.Index + 10)}
	if res := r.apply(model.RoleNode, node, &state.Report{Report: report}); res.Err != nil {
		r.t.Fatal(res.Err)
	}
}

// A delayed restart is placed when it is due, without any other change, and also if the log's
// clock is a little late.
func TestLoopPlacesARestartInTime(t *testing.T) {
	for name, behind := range map[string]time.Duration{"in step": 0, "behind": 1500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			r := newReplica(t, 1)
			began := time.Now()
			r.clock = func() time.Time { return time.Now().Add(-behind) }
			next := r.createDelayedRestart("")
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				if err := newLoop(r).Run(ctx); err != nil {
					t.Error(err)
				}
			}()
			time.Sleep(model.MinRestartDelay - behind - time.Millisecond)
			synctest.Wait()
			index := r.View().Index()
			if run := r.View().Run(next.ID); run.Phase != model.PhasePending {
				t.Fatalf("%s: it is %s before its time", name, run.Phase)
			}
			for r.View().Run(next.ID).Phase == model.PhasePending {
				time.Sleep(time.Millisecond)
			}
			synctest.Wait()
			if late := time.Since(began) - model.MinRestartDelay; late > behind+time.Second {
				t.Errorf("%s: it was placed %s late", name, late)
			}
			if entries := r.View().Index() - index; entries > 3 {
				t.Errorf("%s: that took %d entries", name, entries)
			}
			cancel()
			synctest.Wait()
		})
	}
}

// A delayed restart holds nothing back from other runs.
func TestDelayedRestartDelaysNobody(t *testing.T) {
	r := newReplica(t, 1)
	next := r.createDelayedRestart("")
	if d := scheduler.Explain(r.View(), next); d.Reason == nil || d.Reason.Code != model.ReasonRestartBackoff || d.Reason.Message != next.Message {
		t.Errorf("explained as %+v", d)
	}
	index := r.View().Index()
	runOnce(t, newLoop(r), r)
	if r.View().Index() != index {
		t.Error("the loop proposed something for it")
	}
	if d := r.dryRun(scheduler.NewPlanner(), resourcesWithGPUs(1)); d.Node == "" {
		t.Errorf("a new run doesn't get the free GPU: %s", d.Reason.Message)
	}
}

// A run needs the node of its volume, where the volume's storage is used already. A run with a
// lost volume waits, and delays no other run.
func TestLoopKnowsVolumes(t *testing.T) {
	r := newReplica(t, 1)
	next := r.createDelayedRestart("/home")
	request := scheduler.RequestForRun(r.View(), next)
	if request.Node != node || request.ExistingVolumeMiB != 1000 {
		t.Errorf("its request: %+v", request)
	}
	r.report(model.Report{Volumes: []model.VolumeReport{{ID: "again", OnDisk: true}}})
	r.report(model.Report{Volumes: []model.VolumeReport{{ID: "again", Deleted: true}}})
	r.apply(model.RoleClusterAdmin, "root", &state.StartInstance{ID: "i-again", Run: "x"}) // ends the delay
	r.start("behind", 1, nil)
	l := newLoop(r)
	runOnce(t, l, r)
	run := r.View().Run(next.ID)
	if run.Reason != model.ReasonVolumeLost {
		t.Errorf("it waits for %s: %s", run.Reason, run.Message)
	}
	if d := scheduler.Explain(r.View(), run); d.Reason == nil || string(d.Reason.Code) != model.ReasonVolumeLost {
		t.Errorf("explained as %+v", d)
	}
	if run := r.View().Run("behind"); run.Phase != model.PhaseAssigned {
		t.Errorf("the run behind it is %s (%s)", run.Phase, run.Message)
	}
	index := r.View().Index()
	runOnce(t, l, r)
	if r.View().Index() != index {
		t.Error("a second look proposed something although nothing had changed")
	}
}

// The used storage of a node includes all volumes.
func TestStorageInView(t *testing.T) {
	r := newReplica(t, 1)
	r.createDelayedRestart("/home")
	r.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i-again"})
	large := model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 639_000}
	if d := r.dryRun(scheduler.NewPlanner(), large); d.Node == "" {
		t.Errorf("the rest of the disk: %+v", d.Reason)
	}
	large.StorageMiB++
	if d := r.dryRun(scheduler.NewPlanner(), large); d.Reason == nil || d.Reason.Code != scheduler.CodeWaitingForStorage {
		t.Errorf("a MiB more than the rest of the disk: %+v", d)
	}
	const detached = "; detached volumes use 1000 MiB"
	if d := r.dryRun(scheduler.NewPlanner(), large); d.Reason == nil || !strings.Contains(d.Reason.Message, detached) {
		t.Errorf("the reason %+v lacks %q", d.Reason, detached)
	}
}

// The loop wakes up when a lost volume is replaced, though no run changes.
func TestLoopIsWokenByVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 1)
		next := r.createDelayedRestart("/home")
		r.report(model.Report{Volumes: []model.VolumeReport{{ID: "again", OnDisk: true}}})
		r.report(model.Report{Volumes: []model.VolumeReport{{ID: "again", Deleted: true}}})
		r.apply(model.RoleClusterAdmin, "root", &state.StartInstance{ID: "i-again", Run: "x"})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := newLoop(r).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		// This command changes the volume and the instance, but no run, node or device.
		r.apply(model.RoleClusterAdmin, "root", &state.StartInstance{ID: "i-again", Run: "x", FreshVolume: true})
		synctest.Wait()
		if run := r.View().Run(next.ID); run.Phase != model.PhaseAssigned || run.Volume != next.ID {
			t.Errorf("it is %s on volume %q: %s", run.Phase, run.Volume, run.Message)
		}
		cancel()
		synctest.Wait()
	})
}

// The victim of a run within its guarantee is stopped at the end of the warning, without any other change.
func TestLoopPreemptsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newScene(t), time.Now()
		s.clock = func() time.Time { return s.now.Add(time.Since(began)) }
		s.loop.Now = s.clock
		for _, line := range []string{"node n1 gpus=1", "workspace vision", "workspace lab",
			"set vision guaranteed-gpus=1", "submit lab/a gpus=1", "submit vision/b gpus=1"} {
			s.command(line)
		}
		const lead = 7 * time.Second // so that no periodic round is at the end of the warning
		time.Sleep(lead)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			if err := s.loop.Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		index := s.View().Index()
		time.Sleep(model.PreemptWarningTime - lead - time.Millisecond)
		synctest.Wait()
		if entries := s.View().Index() - index; entries > 0 {
			t.Errorf("%d log entries during the warning", entries)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if reason := s.runOf("lab/a").StopReason; reason != model.ReasonGPUsReclaimed {
			t.Errorf("after the warning, the stop reason is %q", reason)
		}
	})
}

// An admin reserves the GPU after the scheduler has read the state. The run couldn't start there, so no run is stopped.
func TestNoPreemptionForReservedGPU(t *testing.T) {
	s := newScene(t)
	for _, line := range []string{"node n1 gpus=1", "workspace vision",
		"workspace lab", "set vision guaranteed-gpus=1", "submit lab/a gpus=1", "submit vision/b gpus=1"} {
		s.command(line)
	}
	read := s.View()
	s.now = s.now.Add(model.PreemptWarningTime + time.Second)
	s.admin(&state.CreateReservation{ID: "course", Workspace: "lab", GPUCount: 1, Seconds: 3600})
	if proposed, err := s.loop.RunOnce(t.Context(), read, s.now); err != nil || len(proposed) != 1 || len(proposed[0].Suggestion.Victims) != 1 {
		t.Fatalf("the round proposes %+v: %v", proposed, err)
	}
	if victim, owner := s.runOf("lab/a"), s.runOf("vision/b"); victim.StopReason != "" || owner.Reason != model.ReasonWaitingForReservation {
		t.Errorf("the stop reason of the victim is %q, and the owner's run has the reason %q", victim.StopReason, owner.Reason)
	}
}

// The cores and the memory of a node are enough for more tiny runs than its heartbeats and its network can hold.
func TestRunsOfANodeAreLimited(t *testing.T) {
	tier.Invariant(t)
	s := newScene(t)
	s.node("n1", 2, func(f *model.NodeFacts) { f.GPUNodePercent = 50 })
	const limit = fit.MaxRuns - 2*7 // the GPUs keep the rest
	var last *state.CreateInstance
	for i := range limit + 1 {
		last = job(0)
		last.Workspace, last.Name, last.ID, last.Run = "ws", fmt.Sprint("tiny-", i), fmt.Sprintf("i%04d", i), fmt.Sprintf("r%04d", i)
		last.Resources = model.Resources{CPUMilli: 10, MemoryMiB: 16}
		s.admin(last)
	}
	proposed, err := s.loop.RunOnce(t.Context(), s.View(), s.now)
	if i := slices.IndexFunc(proposed, func(p state.Placement) bool { return p.Suggestion.Node == "" }); err != nil || i != limit {
		t.Errorf("the first proposal without a node is number %d: %v", i, err)
	}
	s.must(model.RoleSystem, "system", &state.PlaceRuns{Placements: []state.Placement{{Run: last.Run, Suggestion: state.Suggestion{Node: "n1"}}}})
	if n, run := state.CountNodeRuns(s.View(), "n1"), s.View().Run(last.Run); n != limit || run.Reason != string(scheduler.CodeWaitingForNode) {
		t.Errorf("the node has %d runs, and the last run has the reason %q", n, run.Reason)
	}
	train := job(2)
	train.Workspace, train.Name, train.ID, train.Run = "ws", "train", "i9999", "r9999"
	s.admin(train)
	_, err = s.loop.RunOnce(t.Context(), s.View(), s.now)
	if run := s.View().Run(train.Run); err != nil || run.Node == "" {
		t.Errorf("the run with GPUs waits: %s, %v", run.Message, err)
	}
}

// A run that takes the kept room under a GPU limit because of its early end can't keep this room for longer.
func TestNoExtensionInKeptRoom(t *testing.T) {
	tier.Invariant(t)
	for _, submit := range []string{"submit lab/short-0 gpus=1 max=30m by=bob", "gang lab/short members=2 gpus=1 max=30m by=bob"} {
		s := newScene(t)
		for _, line := range []string{"node n1 gpus=8", "workspace lab", "set lab gpus=3", "submit lab/first gpus=1 max=2h by=bob",
			"submit lab/large gpus=3 by=anna", submit, "change lab/short-0 max=9h"} {
			s.command(line)
		}
		if run := s.runOf("lab/short-0"); !run.Phase.IsActive() || run.Spec.MaxDuration != 1800 {
			t.Errorf("%s: the run is %s, and has %d s", submit, run.Phase, run.Spec.MaxDuration)
		}
		s.command("stop lab/large")
		if s.command("change lab/short-0 max=9h"); s.runOf("lab/short-0").Spec.MaxDuration != 9*3600 {
			t.Errorf("%s: the run gets no more time although nobody waits", submit)
		}
	}
}
