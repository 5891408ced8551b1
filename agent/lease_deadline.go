package agent

import (
	"cmp"
	"fmt"
	"time"

	"berth/agent/checkpoint"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// A run can have two deadlines, and the earlier one applies. One is the expiry of its lease, which is how long it may
// keep running without contacting the cluster. The other comes from its max_duration.
//
// A deadline consists of a time for SIGTERM (Term) and a time for SIGKILL (Kill), in milliseconds on the boot clock.
// If Kill is 0, there is no deadline. Both the agent and the guard, a separate process that outlives berthd, enforce
// deadlines. This file only computes them, and lease_guard.go registers them with the guard.

// startSlack is added to max_duration until the start time is known. It's twice as long as a start may take.
const startSlack = 2 * actionTimeout

func (in *input) nowMS() int64 { return in.now.Milliseconds() }

// wantedDeadlines returns the deadlines that the run should have now.
func (in *input) wantedDeadlines() (lease, maxDuration checkpoint.Deadline) {
	a := in.assignment
	stored := &in.progress.lifecycle
	if l := a.Lease; l != nil {
		lease = stored.Lease
		if l.End.BootID == in.bootID && (l.End.BoottimeMS > lease.Kill || l.IsShortened && l.End.BoottimeMS < lease.Kill) {
			lease = checkpoint.Deadline{Term: l.GraceStartMS(a.Spec.StopGrace), Kill: l.End.BoottimeMS}
		}
	}

	if limit := a.Spec.MaxDuration * 1000; limit > 0 {
		started := cmp.Or(stored.FirstStartedMS, stored.StartedMS)
		maxDuration.Kill = started + limit
		if started == 0 {
			latest := in.nowMS() + actionTimeout.Milliseconds() + limit // latest end if Start is called now
			maxDuration.Kill = stored.Max.Kill                          // an earlier estimate stays while it is late enough
			if maxDuration.Kill < latest {
				maxDuration.Kill = in.nowMS() + startSlack.Milliseconds() + limit
			}
		}
		maxDuration.Term = maxDuration.Kill - a.Spec.MaxDurationGrace().Milliseconds()
	}
	return lease, maxDuration
}

// awaitsLease reports whether the run can't start yet, because its lease hasn't been granted or is about to expire.
func (in *input) awaitsLease() bool {
	if in.assignment.Lease == nil {
		return false
	}
	lease, _ := in.wantedDeadlines()
	return lease.Kill == 0 || in.nowMS() >= lease.Term
}

// needsDeadlineUpdate reports whether the guard's copy of the deadline is out of date, or may be missing.
func (in *input) needsDeadlineUpdate() bool {
	l := &in.progress.lifecycle
	lease, maxDuration := in.wantedDeadlines()
	end, _ := l.Deadline()
	return lease != l.Lease || maxDuration != l.Max || in.progress.guard.deadlineUnknown && end.Kill != 0
}

// needsGuardQuery reports whether the agent must fetch the guard's entry for the run.
func (in *input) needsGuardQuery() bool {
	p := &in.progress
	end, _ := p.lifecycle.Deadline()
	ended := in.container == nil || in.container.State == runtime.StateExited
	limited := in.assignment.Lease != nil || in.assignment.Spec.MaxDuration > 0
	return (end.Kill != 0 || ended && limited) && !p.guard.queried && p.end == nil
}

// isDeadlineReached reports whether the run must stop now, because its time is up or the guard has already signaled it.
func (in *input) isDeadlineReached() bool {
	end, _ := in.progress.lifecycle.Deadline()
	e := in.progress.guard.entry
	return end.Kill != 0 && (in.nowMS() >= end.Term || e != nil && (e.Termed != 0 || e.Killed != 0))
}

// isOverdue reports whether nextDeadline has passed. If so, the agent acts immediately, even while it's backing off
// after a failed action.
func (in *input) isOverdue() bool {
	next := in.nextDeadline()
	return next != 0 && in.now >= next
}

// nextDeadline returns when the agent must next signal the run to enforce its deadline, or 0 if it doesn't have to.
func (in *input) nextDeadline() time.Duration {
	p := &in.progress
	end, _ := p.lifecycle.Deadline()
	switch {
	case end.Kill == 0 || in.assignment == nil || in.assignment.Phase.IsTerminal() || !in.isRunning() || p.stop.killedAt != 0:
		return 0
	case !in.mustStop():
		return milliseconds(end.Term)
	}
	return milliseconds(end.Kill)
}

// killAt returns when a stopping run is killed: at the end of its grace period or at its deadline, whichever is
// earlier.
func (in *input) killAt() time.Duration {
	at := in.progress.stop.graceStart + in.stopGrace()
	if end, _ := in.progress.lifecycle.Deadline(); end.Kill != 0 {
		at = min(at, milliseconds(end.Kill))
	}
	return at
}

// wasEndedByGuard reports whether the guard stopped the run's process. If the guard's entry isn't available, it
// assumes so for any process that exited after its deadline.
func (in *input) wasEndedByGuard() bool {
	const inaccuracy = 100 // ms; the runtime reports the exit on the wall clock
	p := &in.progress
	if p.guard.entry == nil {
		end, _ := p.lifecycle.Deadline()
		return end.Kill != 0 && p.exitedMS != 0 && p.exitedMS+inaccuracy >= end.Term
	}
	first := cmp.Or(p.guard.entry.Termed, p.guard.entry.Killed)
	return first != 0 && (p.exitedMS == 0 || p.exitedMS+inaccuracy >= first)
}

// wasEndedBeforeStart reports whether the guard killed the container before its process started, because the start
// took longer than the lease.
func (in *input) wasEndedBeforeStart() bool {
	c := in.container
	return c != nil && c.State == runtime.StateExited && c.StartedAt.IsZero() && in.progress.lifecycle.StartedMS == 0 &&
		in.assignment.Desired != model.RunDesiredStopped && in.wasEndedByGuard()
}

// expiryReport returns the final report for a run that has reached its deadline.
func (in *input) expiryReport() *model.RunReport {
	a := in.assignment
	if _, reason := in.progress.lifecycle.Deadline(); reason == model.ReasonMaxDuration {
		return newEndReport(a, model.PhaseFailed, model.ReasonMaxDuration, fmt.Sprintf(
			"reached max duration (%s)", words.Seconds(a.Spec.MaxDuration)))
	}

	message := "reached its deadline before the cluster could grant more time"
	if a.Lease != nil && !a.Lease.PaidUntil.IsZero() {
		message += " (paid until " + words.ExactTime(a.Lease.PaidUntil) + ")"
	}
	return newEndReport(a, model.PhaseStopped, model.ReasonLeaseExpired, message)
}
