package agent

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/agent/guard/guardtest"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// guardedEnd returns the deadline that the guard has for a run, or the zero value.
func (h *host) guardedEnd(run string) checkpoint.Deadline {
	d := h.guard.Deadline(run)
	return checkpoint.Deadline{Term: d.Term, Kill: d.Kill}
}

// daemonGuard is a daemon's connection to the guard.
type daemonGuard struct {
	*guardtest.Fake
	daemon *daemon
}

func (l *daemonGuard) alive() error {
	if l.daemon.dead.Load() {
		return errDaemonDead
	}
	return nil
}

func (l *daemonGuard) Set(ctx context.Context, d guard.Deadline) error {
	if err := l.alive(); err != nil {
		return err
	}
	return l.Fake.Set(ctx, d)
}

func (l *daemonGuard) Stop(ctx context.Context, d guard.Deadline) error {
	if err := l.alive(); err != nil {
		return err
	}
	return l.Fake.Stop(ctx, d)
}

func (l *daemonGuard) Clear(ctx context.Context, run string) error {
	if err := l.alive(); err != nil {
		return err
	}
	return l.Fake.Clear(ctx, run)
}

// An old answer of the guard isn't used for a later end of the run.
func TestEndWithoutTheGuardsAnswer(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		d := h.startRun(t, withLease(10*time.Minute))
		advance(time.Minute)
		d.stop(t)
		d = h.startDaemon("") // queries the guard
		advance(time.Second)
		h.guard.SetState(guardtest.Unreachable)
		advance(9*time.Minute + 30*time.Second - time.Minute - time.Second - 50*time.Millisecond)
		h.Exit("run-1", 128+15)
		advance(2 * time.Minute)
		c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
		h.guard.SetState(guardtest.Up)
		d.stop(t)
		c.check(t)
	})
}

// newIdleRunner returns the runner of run-1 in an agent that doesn't run. The boot clock is at tableNow.
func newIdleRunner(t *testing.T, assignment *model.Assignment) *runner {
	t.Helper()
	a, err := New(Config{
		BootID: "boot-1", Dir: t.TempDir(), Runtime: runtimetest.New(), Log: slog.New(slog.DiscardHandler),
		Boottime: func() time.Duration { return tableNow }, ProcessStart: func(int) (uint64, error) { return 5, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	r := &runner{agent: a, run: "run-1"}
	a.runners[r.run], a.view.assignments[r.run] = r, assignment
	return r
}

// listingGuard has entries. entries nil: the guard doesn't answer.
type listingGuard struct {
	Guard
	entries []guard.Entry
}

func (g listingGuard) List(context.Context) ([]guard.Entry, error) {
	if g.entries == nil {
		return nil, guard.ErrUnavailable
	}
	return g.entries, nil
}

// After a crash between the guard's write and the agent's, the agent takes over the later end of the lease.
func TestLeaseThatOnlyTheGuardKnows(t *testing.T) {
	for _, test := range []struct {
		bootID            string
		stored            checkpoint.Lifecycle
		ofGuard, wantKill int64
		unknown           bool
	}{
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 101, 101, false},
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 100, 100, false},
		{"boot-1", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 99, 100, true},
		{"boot-0", checkpoint.Lifecycle{Lease: checkpoint.Deadline{Kill: 100}}, 101, 100, true},
		{"boot-1", checkpoint.Lifecycle{Max: checkpoint.Deadline{Kill: 100}}, 101, 0, false},
	} {
		r := newIdleRunner(t, wanted(model.PhaseRunning))
		r.agent.cfg.Guard = listingGuard{entries: []guard.Entry{{Deadline: guard.Deadline{Run: r.run, BootID: test.bootID, Kill: test.ofGuard}}}}
		r.container, r.progress.lifecycle = containerIn(runtime.StateRunning), test.stored
		r.queryGuard(t.Context(), r.input())
		if p := &r.progress; p.lifecycle.Lease.Kill != test.wantKill || p.guard.deadlineUnknown != test.unknown {
			t.Errorf("%+v: lease %+v, guard %+v", test, p.lifecycle.Lease, p.guard)
		}
	}
}

// The end of a run waits for maxGuardQueries queries. For a running run the agent never gives up.
func TestQueriesOfAGuardThatDoesNotAnswer(t *testing.T) {
	for _, c := range []*runtime.Container{nil, containerIn(runtime.StateExited), containerIn(runtime.StateRunning)} {
		r := newIdleRunner(t, wanted(model.PhaseRunning))
		r.agent.cfg.Guard, r.container = listingGuard{}, c
		for query := 1; query <= maxGuardQueries; query++ {
			r.queryGuard(t.Context(), r.input())
			if want := query == maxGuardQueries && (c == nil || c.Pid == 0); r.progress.guard.queried != want {
				t.Errorf("container %+v, query %d: has given up: %t", c, query, !want)
			}
		}
	}
}
