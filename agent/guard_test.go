package agent

import (
	"context"
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/agent/guard/guardtest"
	"berth/model"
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
