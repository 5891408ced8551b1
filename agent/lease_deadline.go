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

// A run can have three deadlines, and the earliest one applies. One is the expiry of its lease, which is how long it may
// keep running without contacting the cluster. The others come from its max_duration and its instance's lifetime.
//
// A deadline consists of a time for SIGTERM (Term) and a time for SIGKILL (Kill), in milliseconds on the boot clock.
// If Kill is 0, there is no deadline. Both the agent and the guard, a separate process that outlives berthd, enforce
// deadlines. This file only computes them, from an input, which is a snapshot of one run's state. lease_guard.go
// registers them with the guard. The deadlines that are in force are stored in progress.lifecycle, whose Deadline
// method returns the earliest one and the reason for it.

// startSlack is added to max_duration until the run's process has started, so that the time spent starting it doesn't
// count against the run. It's twice the timeout for a start.
const startSlack = 2 * actionTimeout

// frozenStepMS is the step in which a frozen run's max_duration deadline is postponed.
const frozenStepMS = 10_000

func (in *input) nowMS() int64 { return in.now.Milliseconds() }

// wantedDeadlines returns the deadlines that the run should have now.
func (in *input) wantedDeadlines() (lease, maxDuration checkpoint.Deadline) {
	return in.leaseDeadline(), in.maxDurationDeadline()
}

// leaseDeadline returns the deadline that the run's lease implies, or the zero value if it has no lease.
func (in *input) leaseDeadline() checkpoint.Deadline {
	lease := in.assignment.Lease
	if lease == nil {
		return checkpoint.Deadline{}
	}

	// An expiry that was measured during another boot is meaningless on this boot's clock, so keep the stored one.
	stored := in.progress.lifecycle.Lease
	if lease.End.BootID != in.bootID {
		return stored
	}

	// The deadline only moves earlier if the cluster says that it shortened the lease.
	extended := lease.End.BoottimeMS > stored.Kill
	shortened := lease.IsShortened && lease.End.BoottimeMS < stored.Kill
	if !extended && !shortened {
		return stored
	}

	// SIGTERM comes one grace period before the lease expires.
	return checkpoint.Deadline{Term: lease.GraceStartMS(in.assignment.Spec.StopGrace), Kill: lease.End.BoottimeMS}
}

// maxDurationDeadline returns the deadline that the run's max_duration implies, or the zero value if it has none.
func (in *input) maxDurationDeadline() checkpoint.Deadline {
	spec := &in.assignment.Spec
	limitMS := spec.MaxDuration * 1000
	if limitMS <= 0 {
		return checkpoint.Deadline{}
	}

	// The limit counts from the start of the run's first process, even if the node has since replaced that process.
	stored := &in.progress.lifecycle
	startedMS := cmp.Or(stored.FirstStartedMS, stored.StartedMS)
	kill := startedMS + limitMS
	if startedMS == 0 {
		kill = in.estimateMaxDurationKill(limitMS)
	}

	// Time spent frozen on a full disk doesn't count. It's rounded up, because each change has to be sent to the guard.
	kill += (stored.FrozenMS + frozenStepMS - 1) / frozenStepMS * frozenStepMS
	return checkpoint.Deadline{Term: kill - spec.MaxDurationGrace().Milliseconds(), Kill: kill}
}

// estimateMaxDurationKill returns the kill time for a run whose process hasn't started yet. Each new estimate has to be
// sent to the guard, so it keeps the previous one as long as even the slowest start would leave the run its full time.
func (in *input) estimateMaxDurationKill(limitMS int64) int64 {
	previous := in.progress.lifecycle.Max.Kill
	killAfterSlowestStart := in.nowMS() + actionTimeout.Milliseconds() + limitMS
	if previous >= killAfterSlowestStart {
		return previous
	}
	return in.nowMS() + startSlack.Milliseconds() + limitMS
}

// lifetimeSlack is how long the node waits after an instance's lifetime has ended. The cluster normally stops the run
// in that time, as part of deleting the instance.
const lifetimeSlack = 5 * time.Second

// lifetimeDeadline returns the deadline that the instance's lifetime implies, or the zero value if it has none.
func (in *input) lifetimeDeadline() checkpoint.Deadline {
	deleteAt := in.assignment.DeleteAt
	if deleteAt.IsZero() {
		return checkpoint.Deadline{}
	}

	// Convert each time to the boot clock only once, because bootedAt varies with the delay of each view.
	stored := &in.progress.lifecycle
	if stored.Expiry.Kill != 0 && stored.DeleteAt.Equal(deleteAt) {
		return stored.Expiry
	}
	if in.bootedAt.IsZero() {
		return checkpoint.Deadline{}
	}

	term := max(in.nowMS(), deleteAt.Sub(in.bootedAt).Milliseconds()) + lifetimeSlack.Milliseconds()
	grace := time.Duration(in.assignment.Spec.StopGrace) * time.Second
	return checkpoint.Deadline{Term: term, Kill: term + grace.Milliseconds()}
}

// awaitsLease reports whether the run can't start yet, because its lease hasn't been granted or is about to expire.
func (in *input) awaitsLease() bool {
	if in.assignment.Lease == nil {
		return false
	}
	lease := in.leaseDeadline()
	granted := lease.Kill != 0
	return !granted || in.nowMS() >= lease.Term
}

// needsDeadlineUpdate reports whether the guard's copy of the deadline is out of date, or may be missing.
func (in *input) needsDeadlineUpdate() bool {
	stored := &in.progress.lifecycle
	lease, maxDuration := in.wantedDeadlines()
	if lease != stored.Lease || maxDuration != stored.Max || in.lifetimeDeadline() != stored.Expiry {
		return true
	}
	deadline, _ := stored.Deadline()
	return deadline.Kill != 0 && in.progress.guard.deadlineUnknown
}

// needsGuardQuery reports whether the agent must fetch the guard's entry for the run. The entry holds the guard's copy
// of the deadline, and the times at which the guard signaled the run.
func (in *input) needsGuardQuery() bool {
	p := &in.progress
	outcomeDecided := p.end != nil
	if p.guard.queried || outcomeDecided {
		return false
	}
	if deadline, _ := p.lifecycle.Deadline(); deadline.Kill != 0 {
		return true
	}

	// Even if the agent has no deadline on record, the guard may have stopped a run that has a time limit.
	exited := in.container == nil || in.container.State == runtime.StateExited
	limited := in.assignment.Lease != nil || in.assignment.Spec.MaxDuration > 0 || !in.assignment.DeleteAt.IsZero()
	return exited && limited
}

// isDeadlineReached reports whether the run must stop now, because its time is up or the guard has already signaled it.
func (in *input) isDeadlineReached() bool {
	deadline, _ := in.progress.lifecycle.Deadline()
	if deadline.Kill == 0 {
		return false
	}
	entry := in.progress.guard.entry
	signaled := entry != nil && (entry.Termed != 0 || entry.Killed != 0)
	return signaled || in.nowMS() >= deadline.Term
}

// isOverdue reports whether nextDeadline has passed. If so, the agent acts immediately, even while it's backing off
// after a failed action.
func (in *input) isOverdue() bool {
	next := in.nextDeadline()
	return next != 0 && in.now >= next
}

// nextDeadline returns when the agent must next signal the run to enforce its deadline, or 0 if no signal is scheduled.
func (in *input) nextDeadline() time.Duration {
	p := &in.progress
	deadline, _ := p.lifecycle.Deadline()
	active := in.assignment != nil && !in.assignment.Phase.IsTerminal() && in.isRunning()
	hasDeadline := deadline.Kill != 0
	alreadyKilled := p.stop.killedAt != 0
	if !hasDeadline || !active || alreadyKilled {
		return 0
	}
	// SIGTERM comes first. If the run is already stopping, only SIGKILL is left.
	if !in.mustStop() {
		return milliseconds(deadline.Term)
	}
	return milliseconds(deadline.Kill)
}

// killAt returns when a stopping run is killed: at the end of its grace period or at its deadline, whichever is
// earlier.
func (in *input) killAt() time.Duration {
	at := in.progress.stop.graceStart + in.stopGrace()
	if deadline, _ := in.progress.lifecycle.Deadline(); deadline.Kill != 0 {
		at = min(at, milliseconds(deadline.Kill))
	}
	return at
}

// wasEndedByGuard reports whether the guard stopped the run's process. If the guard's entry isn't available, it
// assumes so for any process that exited after its deadline.
func (in *input) wasEndedByGuard() bool {
	// The runtime reports the exit time on the wall clock, so the comparisons allow for some error.
	const toleranceMS = 100

	p := &in.progress
	if p.guard.entry == nil {
		deadline, _ := p.lifecycle.Deadline()
		return deadline.Kill != 0 && p.exitedMS != 0 && p.exitedMS+toleranceMS >= deadline.Term
	}

	// Termed and Killed are when the guard sent SIGTERM and SIGKILL, or 0 if it didn't.
	firstSignalMS := cmp.Or(p.guard.entry.Termed, p.guard.entry.Killed)
	if firstSignalMS == 0 {
		return false
	}
	exitTimeUnknown := p.exitedMS == 0
	return exitTimeUnknown || p.exitedMS+toleranceMS >= firstSignalMS
}

// wasEndedBeforeStart reports whether the container exited before its process started, because the guard killed it
// when the start took longer than the lease, or because the disk was full.
func (in *input) wasEndedBeforeStart() bool {
	c := in.container
	if c == nil || c.State != runtime.StateExited {
		return false
	}
	neverStarted := c.StartedAt.IsZero() && in.progress.lifecycle.StartedMS == 0
	interrupted := in.progress.startRefused || in.wasEndedByGuard()
	return neverStarted && in.assignment.Desired != model.RunDesiredStopped && interrupted
}

// expiryReport returns the final report for a run that has reached its deadline.
func (in *input) expiryReport() *model.RunReport {
	a := in.assignment
	_, reason := in.progress.lifecycle.Deadline()
	if reason == model.ReasonLifetime {
		return newEndReport(a, model.PhaseStopped, model.ReasonLifetime, "reached the end of its lifetime")
	}
	if reason == model.ReasonMaxDuration {
		message := fmt.Sprintf("reached max duration (%s)", words.Seconds(a.Spec.MaxDuration))
		return newEndReport(a, model.PhaseFailed, model.ReasonMaxDuration, message)
	}

	message := "reached its deadline before the cluster could grant more time"
	if a.Lease != nil && !a.Lease.PaidUntil.IsZero() {
		message += " (paid until " + words.ExactTime(a.Lease.PaidUntil) + ")"
	}
	return newEndReport(a, model.PhaseStopped, model.ReasonLeaseExpired, message)
}
