package agent

import (
	"strings"
	"testing"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/agent/guard/guardtest"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// withLease gives a run a lease that isn't granted yet. grant is its duration.
func withLease(grant time.Duration) func(*model.Assignment) {
	return func(a *model.Assignment) {
		a.Lease = &model.Lease{GrantedMS: grant.Milliseconds(), IsDeadline: true}
	}
}

func maxDuration(most time.Duration) func(*model.Assignment) {
	return func(a *model.Assignment) { a.Spec.MaxDuration = int64(most.Seconds()) }
}

// setGrants switches the granting and renewal of leases.
func (c *fakeCluster) setGrants(on bool) { c.configure(func() { c.grants = on }) }

// lastHeartbeat returns the last reported lifetime of a run.
func (c *fakeCluster) lastHeartbeat(run string) (model.RunLifetime, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.heartbeats) - 1; i >= 0; i-- {
		for _, l := range c.heartbeats[i].Runs {
			if l.Run == run {
				return l, true
			}
		}
	}
	return model.RunLifetime{}, false
}

// terminated returns the number of SIGTERMs sent.
func (h *host) terminated() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.terms + h.guard.Terms()
}

func (c *fakeCluster) checkPhase(t *testing.T, run string, phase model.Phase, reason string) {
	t.Helper()
	if r := c.runState(run); r.Phase != phase || r.reason != reason {
		t.Errorf("%s is %s (%s: %s), want %s (%s)", run, r.Phase, r.reason, r.message, phase, reason)
	}
}

// checkLifetime checks the reported lifetime of an ended run, in ms.
func (c *fakeCluster) checkLifetime(t *testing.T, run string, want time.Duration) {
	t.Helper()
	if got := milliseconds(c.runState(run).end.LivedMS); got != want {
		t.Errorf("%s lived for %s, and %s was reported", run, want, got)
	}
}

func TestNothingStartsBeforeItsLeaseIsGranted(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, withLease(time.Minute))
		if heartbeat, ok := c.lastHeartbeat("run-1"); !ok || heartbeat.LivedMS != 0 {
			t.Errorf("no stamp was sent for the grant to answer: %+v", heartbeat)
		}
		advance(10 * time.Minute)
		c.checkPhase(t, "run-1", model.PhasePulling, "waiting_for_lease")
		if len(h.createdSpecs()) != 0 || len(h.leftovers()) != 2 {
			t.Errorf("made %d containers, prepared %v", len(h.createdSpecs()), h.leftovers())
		}
		// A grant for an earlier boot. It takes one entry, because the agent may act on any state in between.
		c.edit("run-1", func(r *clusterRun) {
			lease := *r.Lease // the agent may read the stored one
			lease.GrantNumber++
			lease.End = model.BootTimestamp{BootID: "boot-0", BoottimeMS: h.boottime().Milliseconds() + 30_001}
			r.Lease = &lease
		})
		advance(time.Second)
		c.checkPhase(t, "run-1", model.PhasePulling, "waiting_for_lease")
		c.grant("run-1", h.boottime().Milliseconds())
		waitIdle()
		end := c.runState("run-1").Lease.End.BoottimeMS
		if got := h.guardedEnd("run-1"); got != (checkpoint.Deadline{Term: end - 30_000, Kill: end}) {
			t.Errorf("the guard holds %+v", got)
		}
		c.checkPhase(t, "run-1", model.PhaseRunning, "running")
		advance(model.HeartbeatInterval)
		if heartbeat, _ := c.lastHeartbeat("run-1"); heartbeat.EndMS != end || heartbeat.LivedMS != 2000 {
			t.Errorf("said after its start: %+v", heartbeat)
		}
		d.stop(t)
		c.check(t)
	})
}

func TestALeaseIsRenewedAndOnlyMovesLater(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		d := h.startRun(t, withLease(time.Hour))
		advance(10 * time.Hour)
		c.checkPhase(t, "run-1", model.PhaseRunning, "running")
		if heartbeat, _ := c.lastHeartbeat("run-1"); milliseconds(heartbeat.LivedMS) < 10*time.Hour-model.HeartbeatInterval {
			t.Errorf("lived %s", milliseconds(heartbeat.LivedMS))
		}
		c.setGrants(false)
		held := h.guardedEnd("run-1")
		for name, change := range map[string]func(*model.Lease){
			"earlier":      func(l *model.Lease) { l.End.BoottimeMS -= 60_000 },
			"another boot": func(l *model.Lease) { l.End.BootID, l.End.BoottimeMS = "boot-0", held.Kill+60_000 },
			"not granted":  func(l *model.Lease) { l.End = model.BootTimestamp{} },
			"again":        func(*model.Lease) {},
		} {
			before := *c.runState("run-1").Lease
			next := before
			change(&next)
			c.edit("run-1", func(r *clusterRun) { r.Lease = &next })
			advance(time.Second)
			if got := h.guardedEnd("run-1"); got != held {
				t.Errorf("%s: the guard holds %+v, not %+v", name, got, held)
			}
			c.edit("run-1", func(r *clusterRun) { r.Lease = &before })
		}
		advance(2 * time.Hour)
		c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
		d.stop(t)
		c.check(t)
	})
}

// At the end of its lease a run gets one SIGTERM and then SIGKILL.
func TestALeaseThatIsOverEndsItsRun(t *testing.T) {
	for behaviour, lives := range map[string]time.Duration{"count": 30 * time.Second, "ignore-term": time.Minute} {
		inSynctest(t, func(t *testing.T, h *host) {
			c := h.cluster
			d := h.startDaemon("")
			waitIdle()
			c.place("run-1", all(command(behaviour), withLease(time.Minute)), uuid(0))
			waitIdle()
			c.grant("run-1", h.boottime().Milliseconds())
			waitIdle()
			advance(30*time.Second - time.Millisecond)
			c.checkPhase(t, "run-1", model.PhaseRunning, "running")
			advance(time.Millisecond)
			if behaviour == "ignore-term" {
				c.checkPhase(t, "run-1", model.PhaseStopping, "lease_expired")
				c.grant("run-1", h.boottime().Milliseconds()) // too late: the run has got SIGTERM
			}
			advance(30 * time.Second)
			c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
			c.checkLifetime(t, "run-1", lives)
			r := c.runState("run-1")
			if paid := "paid until 2000-01-01 00:01:00 UTC"; !strings.Contains(r.message, paid) && behaviour == "count" {
				t.Errorf("message: %s", r.message)
			}
			if r.end.ExitCode == nil || h.terminated() != 1 || r.listed() {
				t.Errorf("exit code %v, %d SIGTERMs, held %v", r.end.ExitCode, h.terminated(), r.held)
			}
			if got := h.guardedEnd("run-1"); got != (checkpoint.Deadline{}) {
				t.Errorf("the guard still holds %+v", got)
			}
			d.stop(t)
			c.check(t)
		})
	}
}

// The guard ends the run while berthd is down, and the next daemon reports the end.
func TestALeaseEndsWithoutADaemon(t *testing.T) {
	for _, test := range []struct {
		name, behaviour string
		while           func(h *host)
		phase           model.Phase
		reason          string
		lives           time.Duration
	}{
		{"goes when asked", "count", nil, model.PhaseStopped, "lease_expired", 30 * time.Second},
		{"has to be killed", "ignore-term", nil, model.PhaseStopped, "lease_expired", time.Minute},
		{"its container is gone", "ignore-term", func(h *host) { h.remove("run-1") }, model.PhaseStopped, "lease_expired", time.Minute},
		{"had ended before", "exit-later", nil, model.PhaseFailed, "exited", 10 * time.Second},
		{"had been stopped", "ignore-term", func(h *host) { h.cluster.stop("run-1", "user_stop") }, model.PhaseStopped, "user_stop", time.Minute},
	} {
		t.Run(test.name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				c.setGrants(true)
				h.startRun(t, all(command(test.behaviour), withLease(time.Minute))).stop(t)
				advance(10 * time.Second)
				if test.behaviour == "exit-later" {
					h.Exit("run-1", 3)
				}
				advance(time.Hour)
				if test.while != nil {
					test.while(h)
				}
				d := h.startDaemon("")
				advance(time.Minute)
				c.checkPhase(t, "run-1", test.phase, test.reason)
				c.checkLifetime(t, "run-1", test.lives)
				if r := c.runState("run-1"); r.listed() || h.guardedEnd("run-1") != (checkpoint.Deadline{}) {
					t.Errorf("held %v; the guard holds %+v", r.held, h.guardedEnd("run-1"))
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// remove deletes a container behind the agent's back.
func (h *host) remove(run string) {
	if err := h.Delete(h.t.Context(), run); err != nil {
		h.t.Error(err)
	}
}

// An agent that restarts between SIGTERM and SIGKILL continues the stop.
func TestAnAgentThatReturnsWhileItsRunEnds(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		h.startRun(t, all(command("ignore-term"), withLease(time.Minute))).stop(t)
		advance(40 * time.Second)
		d := h.startDaemon("")
		advance(time.Second)
		c.checkPhase(t, "run-1", model.PhaseStopping, "lease_expired")
		advance(19 * time.Second)
		c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
		c.checkLifetime(t, "run-1", time.Minute)
		if h.terminated() != 1 {
			t.Errorf("%d SIGTERMs", h.terminated())
		}
		d.stop(t)
		c.check(t)
	})
}

func TestWithoutAGuardNothingLimitedStarts(t *testing.T) {
	for name, edit := range map[string]func(*model.Assignment){"lease": withLease(time.Hour), "max duration": maxDuration(time.Hour)} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				c.setGrants(true)
				h.guard.SetState(guardtest.Unreachable)
				d := h.startRun(t, edit)
				advance(time.Minute)
				c.checkPhase(t, "run-1", model.PhaseStarting, "guard_unavailable")
				h.guard.SetState(guardtest.Up)
				advance(2 * retry.MaxBackoff)
				c.checkPhase(t, "run-1", model.PhaseRunning, "running")
				h.guard.SetState(guardtest.Unreachable)
				c.place("run-2", edit, uuid(1))
				advance(startTimeout + retry.MaxBackoff)
				c.checkPhase(t, "run-2", model.PhaseFailed, "guard_unavailable")
				if r := c.runState("run-2"); len(r.starts) != 0 || r.listed() {
					t.Errorf("%d starts, held %v", len(r.starts), r.held)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// Only runs with a time limit need the guard.
func TestANodeWhoseGuardIsDeadSaysSo(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		h.guard.SetState(guardtest.Dead)
		d := h.startRun(t, withLease(time.Hour))
		advance(startTimeout + time.Minute)
		c.checkPhase(t, "run-1", model.PhaseFailed, "guard_unavailable")
		c.place("run-2", nil, uuid(1))
		advance(time.Second)
		c.checkPhase(t, "run-2", model.PhaseRunning, "running")
		c.stop("run-2", "user_stop")
		advance(time.Second)
		c.checkPhase(t, "run-2", model.PhaseStopped, "user_stop")
		d.stop(t)
		c.check(t)
	})
}

// While the guard doesn't answer, the old deadline stays in force for guard and
// agent.
func TestALaterEndCountsOnceItIsStored(t *testing.T) {
	for name, returns := range map[string]bool{"in time": true, "too late": false} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				c.setGrants(true)
				d := h.startRun(t, withLease(10*time.Minute))
				h.guard.SetState(guardtest.Unreachable)
				advance(9 * time.Minute)
				if returns {
					h.guard.SetState(guardtest.Up)
				}
				advance(2 * time.Minute)
				if returns {
					c.checkPhase(t, "run-1", model.PhaseRunning, "running")
				} else {
					c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
					c.checkLifetime(t, "run-1", 9*time.Minute+30*time.Second)
				}
				h.guard.SetState(guardtest.Up)
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// The next agent restores a deadline that the guard has lost.
func TestALostDeadlineIsStoredAgain(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		h.startRun(t, withLease(time.Hour)).stop(t)
		held := h.guardedEnd("run-1")
		h.guard.ForgetAll()
		c.setGrants(false)
		d := h.startDaemon("")
		waitIdle()
		if got := h.guardedEnd("run-1"); got != held {
			t.Errorf("the guard holds %+v, not %+v", got, held)
		}
		h.guard.SetState(guardtest.Dead) // the agent ends it without the guard
		advance(time.Hour)
		c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
		d.stop(t)
		c.check(t)
	})
}

func TestALeaseThatIsRemovedEndsNothing(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.setGrants(true)
		d := h.startRun(t, withLease(10*time.Minute))
		c.edit("run-1", func(r *clusterRun) { r.Lease = nil })
		waitIdle()
		if got := h.guardedEnd("run-1"); got != (checkpoint.Deadline{}) {
			t.Errorf("the guard holds %+v", got)
		}
		advance(time.Hour)
		c.checkPhase(t, "run-1", model.PhaseRunning, "running")
		c.edit("run-1", func(r *clusterRun) { withLease(10 * time.Minute)(&r.Assignment) }) // and set again
		advance(time.Minute)
		if h.guardedEnd("run-1").Kill == 0 {
			t.Error("the guard holds no end")
		}
		c.setGrants(false)
		advance(time.Hour)
		c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
		d.stop(t)
		c.check(t)
	})
}

func TestARunLastsAsLongAsItMay(t *testing.T) {
	for _, test := range []struct {
		name  string
		edit  func(*model.Assignment)
		while func(h *host, d *daemon) *daemon
		lives time.Duration
	}{
		{"asked before", command("count"), nil, 9*time.Minute + 30*time.Second},
		{"killed", command("ignore-term"), nil, 10 * time.Minute},
		{"with a lease", all(withLease(3*time.Minute), command("ignore-term")), nil, 10 * time.Minute},
		{"over restarts", command("ignore-term"), func(h *host, d *daemon) *daemon {
			for range 3 {
				d.stop(h.t)
				advance(time.Minute)
				d = h.startDaemon("")
				waitIdle()
			}
			return d
		}, 10 * time.Minute},
		{"without a daemon", command("ignore-term"), func(h *host, d *daemon) *daemon {
			d.stop(h.t)
			advance(time.Hour)
			return h.startDaemon("")
		}, 10 * time.Minute},
	} {
		t.Run(test.name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				c.setGrants(true)
				d := h.startRun(t, all(test.edit, maxDuration(10*time.Minute)))
				if test.while != nil {
					d = test.while(h, d)
				}
				advance(time.Hour)
				c.checkPhase(t, "run-1", model.PhaseFailed, "max_duration")
				c.checkLifetime(t, "run-1", test.lives)
				if r := c.runState("run-1"); !strings.Contains(r.message, "max duration (10m)") {
					t.Errorf("message: %s", r.message)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// A new max duration reaches the guard, which ends the run at the new time without the daemon.
func TestMaxDurationChanges(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*model.Assignment)
		to   time.Duration
	}{
		"longer": {command("ignore-term"), 30 * time.Minute}, "shorter": {command("ignore-term"), 5 * time.Minute},
		"longer, with a lease":  {all(withLease(time.Hour), command("ignore-term")), 30 * time.Minute},
		"shorter, with a lease": {all(withLease(time.Hour), command("ignore-term")), 5 * time.Minute},
		"removed":               {command("ignore-term"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.cluster.setGrants(true)
				d := h.startRun(t, all(c.edit, maxDuration(10*time.Minute)))
				h.cluster.edit("run-1", func(r *clusterRun) { maxDuration(c.to)(&r.Assignment) })
				advance(time.Minute)
				d.stop(t)
				advance(40 * time.Minute)
				d = h.startDaemon("")
				advance(time.Minute)
				if c.to == 0 {
					h.cluster.checkPhase(t, "run-1", model.PhaseRunning, "running")
				} else {
					h.cluster.checkPhase(t, "run-1", model.PhaseFailed, "max_duration")
					h.cluster.checkLifetime(t, "run-1", c.to)
				}
				d.stop(t)
			})
		})
	}
}

// A short run gets SIGTERM after half of its time.
func TestShortRunsGetSIGTERMAtHalf(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, all(command("count"), maxDuration(20*time.Second)))
		advance(time.Minute)
		h.cluster.checkPhase(t, "run-1", model.PhaseFailed, "max_duration")
		h.cluster.checkLifetime(t, "run-1", 10*time.Second)
		d.stop(t)
		h.cluster.check(t)
	})
}

// The guard completes a stop if berthd dies after SIGTERM.
func TestAStopIsCompletedWithoutADaemon(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		first := h.startDaemon(crashAfterTerm)
		waitIdle()
		c.place("run-1", command("ignore-term"), uuid(0))
		waitIdle()
		c.stop("run-1", "kill_switch")
		advance(30*time.Second + graceSlack)
		<-first.done
		if h.containers()["run-1"] != runtime.StateExited {
			t.Error("not killed at the end of its grace")
		}
		d := h.startDaemon("")
		advance(time.Minute)
		c.checkPhase(t, "run-1", model.PhaseStopped, "kill_switch")
		c.checkLifetime(t, "run-1", 30*time.Second+graceSlack)
		d.stop(t)
		c.check(t)
	})
}

func crashLimited(t *testing.T, h *host, point string, away time.Duration) {
	c := h.cluster
	c.setGrants(true)
	first := h.startDaemon(point)
	waitIdle()
	h.networks.Serve("run-1", 8888, answerStatus(200))
	c.place("run-1", all(command("ignore-term"), withEverything, withLease(2*time.Minute), maxDuration(10*time.Minute)), uuid(0))
	waitIdle()
	advance(time.Minute)
	if !isClosed(first.crashed) {
		c.setGrants(false)
		advance(5 * time.Minute)
	}
	if !isClosed(first.crashed) {
		t.Fatal("the point was never met")
	}
	<-first.done
	advance(away)
	granted := c.configure(nil).grants
	c.setGrants(granted && away < time.Hour)
	second := h.startDaemon("")
	advance(time.Minute)
	if granted && away == 0 {
		c.checkPhase(t, "run-1", model.PhaseRunning, c.runState("run-1").reason)
	}
	c.setGrants(true) // a waiting run starts and gets its full time
	advance(time.Hour)
	r := c.runState("run-1")
	if !r.Phase.IsTerminal() || r.listed() || len(r.starts) > 1 || len(h.containers())+len(h.leftovers()) > 0 {
		t.Errorf("%s (%s: %s), %d starts, left %v, %v", r.Phase, r.reason, r.message, len(r.starts), h.containers(), h.leftovers())
	}
	if reasons := map[string]bool{"lease_expired": true, "max_duration": true}; !reasons[r.reason] {
		t.Errorf("it ended for %s: %s", r.reason, r.message)
	}
	if lived := h.Lifetime("run-1"); milliseconds(r.end.LivedMS) > lived || milliseconds(r.end.LivedMS) < lived-2*time.Second {
		t.Errorf("it lived for %s, and %s was reported", lived, milliseconds(r.end.LivedMS))
	}
	second.stop(t)
	c.check(t)
}

// After a crash right after the start, the lifetime still counts from the start of
// the process.
func TestLifetimeSurvivesACrash(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		first := h.startDaemon(crashAfterStart)
		waitIdle()
		c.place("run-1", nil, uuid(0))
		waitIdle()
		<-first.done
		advance(time.Hour)
		d := h.startDaemon("")
		advance(time.Second)
		h.Exit("run-1", 0)
		advance(time.Second)
		c.checkLifetime(t, "run-1", time.Hour+time.Second)
		d.stop(t)
		c.check(t)
	})
}

// The lifetime of a process that ended unseen is the last confirmed one.
func TestLifetimeOfAnUnseenEnd(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		advance(time.Minute)
		d.stop(t)
		advance(time.Minute)
		h.Vanish("run-1")
		advance(time.Hour)
		d = h.startDaemon("")
		advance(time.Second)
		c.checkPhase(t, "run-1", model.PhaseFailed, "exit_unknown")
		c.checkLifetime(t, "run-1", time.Minute)
		d.stop(t)
		c.check(t)
	})
}

// guard.Client implements Guard.
var _ Guard = (*guard.Client)(nil)
