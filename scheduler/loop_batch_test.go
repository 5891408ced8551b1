package scheduler_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/test/support/tier"
)

// newReplicaWithJobs returns a node, and pending jobs that only wait for GPUs. A limit kept the
// jobs waiting until now.
func newReplicaWithJobs(t *testing.T, devices, jobs int) (*replica, *scheduler.Loop) {
	t.Helper()
	r := newReplica(t, devices)
	r.jobs(jobs)
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "busy", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(10_000))}})
	return r, newLoop(r)
}

func (r *replica) assigned() (n int) {
	for run := range r.View().AllRuns() {
		if run.Phase == model.PhaseAssigned {
			n++
		}
	}
	return n
}

func TestOneRoundPlacesMoreThanOneEntryHolds(t *testing.T) {
	r, l := newReplicaWithJobs(t, 0, 650)
	r.join(25, 24)
	runOnce(t, l, r)
	if got := r.assigned(); got != 600 {
		t.Errorf("one round placed %d of 600", got)
	}
}

// Runs that fit are placed before hundreds of other runs get a reason to wait.
func TestPlacesComeBeforeReasons(t *testing.T) {
	r, l := newReplicaWithJobs(t, 1, 600)
	r.start("small", 0, nil)
	runOnce(t, l, r)
	if run := r.View().Run("small"); run.Phase != model.PhaseAssigned {
		t.Errorf("a run without GPUs behind those who wait for one is %s (%s)", run.Phase, run.Message)
	}
}

// In a round without places, many runs get their reason to wait.
func TestRoundWithoutPlacesReportsReasons(t *testing.T) {
	r, l := newReplicaWithJobs(t, 1, 2000)
	runOnce(t, l, r) // one job takes the only GPU
	runOnce(t, l, r)
	untold := 0
	for run := range r.View().PendingRuns() {
		if run.Reason != string(scheduler.CodeWaitingForGPU) {
			untold++
		}
	}
	if untold > 0 {
		t.Errorf("%d of 2000 don't know why they wait", untold)
	}
}

// refusingCluster applies entries that change something else, and no placement.
type refusingCluster struct {
	*replica
	asked int
	end   func()
}

func (r *refusingCluster) ProposePlacements(context.Context, []state.Placement) (applied func() error, err error) {
	text := "x"
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "busy", Description: &text})
	if r.asked++; r.asked > 10_000 {
		r.end()
	}
	return func() error { return nil }, nil
}

// If the scheduler and the state ever disagree, the loop must neither fill the log nor keep a
// core busy.
func TestRefusedPlacementsDontFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		r, _ := newReplicaWithJobs(t, 1, 1)
		c := &refusingCluster{r, 0, cancel}
		l := &scheduler.Loop{Cluster: c, Planner: scheduler.NewPlanner(), Log: slog.New(slog.DiscardHandler), Now: time.Now}
		if err := l.Run(ctx); err != nil {
			t.Fatal(err)
		}
		if c.asked < 10 || c.asked > 150 {
			t.Errorf("it was proposed %d times in 10s", c.asked)
		}
	})
}

// slowCluster needs one second to commit an entry, and can lose its leader.
type slowCluster struct {
	*replica
	lost bool
	log  []string
}

func (r *slowCluster) RenewLeases(context.Context) error {
	r.log = append(r.log, "")
	return nil
}

func (r *slowCluster) ProposePlacements(_ context.Context, all []state.Placement) (applied func() error, err error) {
	for _, p := range all {
		r.log = append(r.log, p.Run)
	}
	committed := time.After(time.Second)
	return func() error {
		<-committed
		if r.lost {
			return errors.New("no leader")
		}
		return nil
	}, nil
}

// The order of the log is the order of the queue, since a limit may leave room for some runs
// only. Entries don't wait for each other; the round waits for all. Under a budget, leases are renewed first.
func TestEntriesFollowEachOther(t *testing.T) {
	tier.Gate(t)
	for _, lost := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, l := newReplicaWithJobs(t, 0, 2400)
			r.join(300, 8)
			r.apply(model.RoleClusterAdmin, "root", &state.SetPrice{Resource: "gpu", GPUType: "*", Amount: 1})
			r.apply(model.RoleClusterAdmin, "root", &state.UpdateCluster{Limits: model.LimitChanges{DailyBudget: model.Some(int64(1_000_000_000))}})
			c := &slowCluster{replica: r, lost: lost}
			l.Cluster = c
			began := time.Now()
			if _, err := l.RunOnce(t.Context(), r.View(), r.View().At()); lost != (err != nil) {
				t.Errorf("leader lost: %v; the round says %v", lost, err)
			}
			if took := time.Since(began); took != time.Second {
				t.Errorf("it took %s", took)
			}
			if len(c.log) != 2402 || !slices.IsSorted(c.log) {
				t.Errorf("the log isn't in the order of the queue: %d of 2401 runs", len(c.log)-1)
			}
		})
	}
}
