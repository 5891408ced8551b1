package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// A detached volume is announced a day before its deletion and then deleted, and the results
// of its run are deleted after 90 days. Each happens at its time, with one entry, and
// without other changes of the state. If the log's clock is behind, one more entry is needed.
func TestTicker(t *testing.T) {
	for name, behind := range map[string]time.Duration{"in step": 0, "behind": 500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			l := newTestState(t)
			l.clock = func() time.Time { return time.Now().Add(-behind) }
			l.instance("retain:3")
			ctx, cancel := context.WithCancel(t.Context())
			s := &ticker{l}
			go func() {
				if err := s.Run(ctx); err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
			l.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i"})
			l.reportEnd("r", model.PhaseStopped)
			began := time.Now()
			volume := func() *model.Volume { return l.store.View().Volume("r") }
			extra := 0
			if behind > 0 {
				extra = 1
			}
			for _, step := range []struct {
				at    time.Duration
				count int
				is    func() bool
			}{
				{48*time.Hour - time.Second, 0, func() bool { return !volume().PurgeAnnounced }},
				{48*time.Hour + 2*time.Second, 1 + extra, func() bool { return volume().PurgeAnnounced && !volume().Purging }},
				{72*time.Hour - time.Second, 1 + extra, func() bool { return !volume().Purging }},
				{72*time.Hour + 2*time.Second, 2 + 2*extra, func() bool { return volume().Purging }},
				{3000 * time.Hour, 3 + 3*extra, func() bool { return volume().Purging && l.store.View().Run("r").Log == model.LogDeleting }},
			} {
				time.Sleep(time.Until(began.Add(step.at)))
				synctest.Wait()
				if ticked := int(l.proposals.Load()); ticked != step.count || !step.is() {
					t.Errorf("%s: after %s, %d entries: %+v", name, step.at, ticked, volume())
				}
			}
			cancel()
			synctest.Wait()
		})
	}
}

// A lifetime that ended while there was no leader ends an hour after its warning.
func TestTickerAfterADowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestState(t)
		l.instance("")
		until := time.Now().Add(2 * time.Hour).UTC()
		l.apply(model.RoleClusterAdmin, "root", &state.UpdateInstance{ID: "i", ToBeDeletedAt: model.Optional[time.Time]{Set: true, Value: &until}})
		time.Sleep(3 * time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = (&ticker{l}).Run(ctx) }()
		synctest.Wait()
		inst := func() *model.Instance { return l.store.View().Instance("i") }
		if i := inst(); i.Desired == model.DesiredDeleted || i.Warning == nil ||
			!i.Warning.EndsAt.Equal(until.Add(2*time.Hour)) || !i.ToBeDeletedAt.Equal(i.Warning.EndsAt) {
			t.Errorf("after the downtime: %s, until %s, warning %+v", i.Desired, i.ToBeDeletedAt, i.Warning)
		}
		time.Sleep(time.Hour + time.Second)
		synctest.Wait()
		if i := inst(); i.Desired != model.DesiredDeleted {
			t.Errorf("an hour later: %s, until %s", i.Desired, i.ToBeDeletedAt)
		}
		cancel()
		synctest.Wait()
	})
}

// A reservation begins, moves away from a broken GPU and ends, each with one entry and without other changes.
func TestTickerFollowsReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestState(t)
		report := func(r model.Report) {
			r.Node, r.Stamp = "n1", model.BootTimestamp{BootID: "boot", BoottimeMS: 1}
			l.apply(model.RoleNode, "n1", &state.Report{Report: r})
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := (&ticker{l}).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		report(model.Report{Devices: &gpu.Inventory{Devices: []gpu.Info{{UUID: "a", Type: "H100"}, {UUID: "b", Type: "H100", Index: 1}}}})
		l.apply(model.RoleClusterAdmin, "root", &state.CreateReservation{ID: "class", Workspace: "ws", GPUCount: 1, From: time.Now().Add(time.Minute), Seconds: 60})
		afterPause := func(pause time.Duration) *model.Reservation {
			time.Sleep(pause)
			synctest.Wait()
			return state.FindReservation(l.View(), "class")
		}
		if r := afterPause(time.Minute); !r.IsActive {
			t.Errorf("at the start: %+v", r)
		}
		afterPause(10 * time.Second)
		report(model.Report{Health: []model.DeviceHealth{{Device: "a", Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken}}})
		if r := afterPause(0); r.Nodes[0].GPUs[0] != "b" {
			t.Errorf("after the fault: %+v", r)
		}
		if r := afterPause(50 * time.Second); r != nil || l.proposals.Load() != 3 {
			t.Errorf("at the end, after %d entries: %+v", l.proposals.Load(), r)
		}
		cancel()
		synctest.Wait()
	})
}

// The ticker proposes what is due exactly now, and waits for what is due later.
func TestTickIsDue(t *testing.T) {
	l := newTestState(t)
	l.instance("retain:3")
	l.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i"})
	l.reportEnd("r", model.PhaseStopped)
	due := l.View().NextTickAt()
	for early, want := range map[time.Duration]time.Duration{1: 1, 0: tickRetry} {
		next, err := (&ticker{clockedState{l, due.Add(-early)}}).RunOnce(t.Context(), l.View())
		if err != nil || next != want {
			t.Errorf("%s before the time: next in %s, %v", early, next, err)
		}
	}
}

// A node was off for months, with a job whose owner had been warned. The cluster version can't be raised right away.
func TestTickerLiftsRetentionBeforeDeletingJobs(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		l := newTestStateAt(t, 1)
		l.instance("retain:3")
		l.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
			ID: "job", Workspace: "ws", Name: "job", Kind: model.KindJob, Start: true, Run: "attempt",
			Spec:      model.RunSpec{Image: "demo", VolumePath: "/workspace"},
			Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 1000},
		})
		l.apply(model.RoleSystem, "", statetest.PlaceRun("attempt", state.Suggestion{Node: "n1"}))
		l.reportEnd("attempt", model.PhaseRunning)
		l.reportEnd("attempt", model.PhaseSucceeded)

		time.Sleep(84 * day)
		l.apply(model.RoleSystem, "", &state.Tick{})
		if !l.View().Instance("job").ExpiresSoon() {
			t.Fatal("the owner hasn't been warned")
		}
		l.apply(model.RoleClusterAdmin, "root", &state.DeleteInstance{ID: "i"})
		l.reportEnd("r", model.PhaseStopped)
		time.Sleep(100 * day)

		go func() {
			if err := (&ticker{l}).Run(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		time.Sleep(2 * day)
		synctest.Wait()
		if l.View().Instance("job") == nil {
			t.Fatal("the job was deleted before the upgrade had finished")
		}
		if !l.View().Volume("r").Purging {
			t.Error("the other timers have stopped too")
		}

		l.apply(model.RoleSystem, "", &state.RaiseVersion{To: 2})
		time.Sleep(400 * day)
		synctest.Wait()
		if job := l.View().Instance("job"); job == nil || !job.ExpiresAt.IsZero() {
			t.Errorf("after the upgrade, the job is %+v", job)
		}
	})
}
