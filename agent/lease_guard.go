package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/guard"
	"berth/internal/retry"
	"berth/runtime"
)

// This file keeps the guard process up to date with each run's deadline. A deadline is a pair of times at which the run
// is sent SIGTERM (Term) and SIGKILL (Kill). A Kill of 0 means that there is no deadline. A deadline comes from the
// run's max_duration or from its lease, the running time that the cluster has granted so far and keeps renewing.
// lease_deadline.go computes it.
//
// The deadline is stored twice: first with the guard, whose record of a run is called an entry, and then in the agent's
// checkpoint file, whose record of a run is called a lifecycle.

// Guard is a separate process that stops runs at their deadlines, even while berthd is paused or dead. guard.Client
// implements it. When Set or Stop returns nil, the deadline has been stored.
type Guard interface {
	// Set stores a deadline. It returns guard.ErrEarlier if the guard already has a later one for the same run.
	Set(ctx context.Context, d guard.Deadline) error
	// Stop stores a deadline, even if the guard already has a later one.
	Stop(ctx context.Context, d guard.Deadline) error
	// Clear removes a run's deadline, if it has one.
	Clear(ctx context.Context, run string) error
	// ThawLater resumes a paused run, by thawing its cgroups after guard.ThawDelay.
	ThawLater(ctx context.Context, run string, cgroups []string) error
	// List returns the stored deadlines, and what the guard has done about each.
	List(ctx context.Context) ([]guard.Entry, error)
}

const (
	// maxGuardQueries is how many queries may fail before the agent reports a run's exit without knowing whether the
	// guard caused it.
	maxGuardQueries = 5

	// guardWarnEvery is the number of consecutive guard failures between warnings.
	guardWarnEvery = 100

	// graceSlack is how long after a run's grace period the guard sends SIGKILL. The agent normally kills the run
	// first.
	graceSlack = time.Second
)

// setDeadline stores the run's deadline with the guard, and then in the checkpoint. It returns an error only if the
// checkpoint can't be written.
func (r *runner) setDeadline(ctx context.Context, in input) error {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	a := r.agent
	p := &r.progress
	next := p.lifecycle
	if next.StartedMS == 0 {
		// Record which boot's clock the deadlines are on. Once the process has started, recordStart has done that.
		next.BootID = a.cfg.BootID
	}

	next.Lease, next.Max = in.wantedDeadlines()
	next.Expiry = in.lifetimeDeadline()
	next.DeleteAt = in.assignment.DeleteAt
	err := r.sendDeadline(ctx, in, &next)
	if errors.Is(err, guard.ErrEarlier) {
		// The guard has a later deadline, from a lease renewal that was forgotten when the cluster was restored or
		// the agent crashed. Use that one.
		var entry *guard.Entry
		entry, err = a.guardEntry(ctx, r.run)
		if entry != nil {
			next.Lease = checkpoint.Deadline{Term: entry.Term, Kill: entry.Kill}
		}
	}
	if err != nil {
		r.handleGuardError(in, err)
		return nil
	}

	a.cfg.Crash(crashAfterDeadlineSet)
	p.guard.deadlineUnknown = false
	p.guard.failures = 0
	r.resetFailures()
	if err := r.saveLifecycle(next); err != nil {
		return err
	}

	a.cfg.Crash(crashAfterDeadlineSaved)
	return nil
}

// sendDeadline sends the guard the earliest of next's deadlines, or clears the guard's entry if next has none.
func (r *runner) sendDeadline(ctx context.Context, in input, next *checkpoint.Lifecycle) error {
	a := r.agent
	deadline, _ := next.Deadline()
	if deadline.Kill == 0 {
		return a.cfg.Guard.Clear(ctx, r.run)
	}

	d, err := r.newGuardDeadline(deadline)
	if err != nil {
		return err
	}

	// At the deadline, the guard writes a notice file that tells the container why it's being stopped.
	in.progress.lifecycle = *next // so that the notice describes the new deadline
	d.Notice = a.noticePath(r.run)
	d.NoticeText = r.expiryNotice(&in, deadline)

	// Only Stop can move a deadline earlier. That's needed for a shortened lease or lifetime, and for max_duration,
	// which is just an estimate until the process starts.
	shortened := in.assignment.Lease != nil && in.assignment.Lease.IsShortened
	fromMaxDuration := deadline.Kill == next.Max.Kill
	fromLifetime := deadline.Kill == next.Expiry.Kill
	if shortened || fromMaxDuration || fromLifetime {
		return a.cfg.Guard.Stop(ctx, d)
	}
	return a.cfg.Guard.Set(ctx, d)
}

// newGuardDeadline converts a deadline to the guard's format, which also identifies the container's process and
// cgroups.
func (r *runner) newGuardDeadline(deadline checkpoint.Deadline) (guard.Deadline, error) {
	d := guard.Deadline{
		Run:    r.run,
		BootID: r.agent.cfg.BootID,
		Term:   max(0, deadline.Term),
		Kill:   max(1, deadline.Kill), // 0 would mean no deadline
		Pid:    r.container.Pid,
		Signal: r.container.StopSignal,
	}

	var err error
	d.Started, err = r.agent.cfg.ProcessStart(d.Pid)
	if err == nil {
		d.Cgroups, err = r.agent.cfg.CgroupsOf(d.Pid)
	}
	if err != nil {
		r.containerStale = true // the process has exited, so inspect the container again
		return d, fmt.Errorf("read container cgroups: %w", err)
	}
	return d, nil
}

// handleGuardError schedules a retry after the guard failed to store a deadline. A run that hasn't started fails if the
// retries go on for startTimeout. For a run that has started, the agent retries forever, and the old deadline stays in
// force.
func (r *runner) handleGuardError(in input, err error) {
	a := r.agent
	p := &r.progress
	if in.container.State == runtime.StateCreated {
		p.guard.killedBeforeStart = errors.Is(err, guard.ErrEnded)
		r.failOrRetry(in, "register deadline", &failure{
			reason:    reasonNoGuard,
			err:       err,
			permanent: errors.Is(err, guard.ErrInvalid),
			message:   "can't enforce the run's time limit on node " + a.cfg.Facts.Name,
		})
		return
	}

	if errors.Is(err, guard.ErrEnded) {
		// The deadline has already passed, so fetch the entry again to see what the guard did.
		p.guard.queried = false
	}
	r.retryGuard(err)
}

// retryGuard backs off from calling the guard. Unlike retryLater, it doesn't delay the run's other actions.
func (r *runner) retryGuard(err error) {
	p := &r.progress
	p.guard.failures++
	p.guard.retryAt = r.agent.cfg.Boottime() + retry.Backoff(p.guard.failures)
	if p.guard.failures == 1 || p.guard.failures%guardWarnEvery == 0 {
		r.agent.warn("berth-guard isn't responding; will retry", err, "run", r.run, "tries", p.guard.failures)
	}
}

// queryGuard fetches the guard's entry for the run, which holds its deadline and whether the guard has signaled it.
func (r *runner) queryGuard(ctx context.Context, in input) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	p := &r.progress
	entry, err := r.agent.guardEntry(ctx, r.run)
	if err != nil {
		r.retryGuard(err)
		if p.guard.failures >= maxGuardQueries && !in.isRunning() {
			// Give up, so that the run's exit can be reported.
			p.guard.queried = true
			p.guard.entry = nil
		}
		return
	}

	p.guard.queried = true
	p.guard.failures = 0
	p.guard.retryAt = 0
	p.guard.entry = entry

	// If the guard has no entry, or one with an earlier deadline, it needs to be sent the stored deadline.
	stored, _ := p.lifecycle.Deadline()
	p.guard.deadlineUnknown = entry == nil || entry.Kill < stored.Kill
	if entry == nil {
		return
	}

	if !in.isRunning() {
		// If the guard killed the run, Emptied is when its last process disappeared. Keep the earliest known exit time.
		if entry.Emptied != 0 && (p.exitedMS == 0 || entry.Emptied < p.exitedMS) {
			p.exitedMS = entry.Emptied
		}
		return
	}

	// If the guard has a later deadline, the agent crashed between sending a lease renewal and saving it. Use the
	// guard's deadline.
	hasLease := p.lifecycle.Lease.Kill != 0
	if entry.Kill > stored.Kill && hasLease {
		p.lifecycle.Lease = checkpoint.Deadline{Term: entry.Term, Kill: entry.Kill}
	}
}

// guardEntry returns the guard's entry for the run in the current boot, or nil if there is none.
func (a *Agent) guardEntry(ctx context.Context, run string) (*guard.Entry, error) {
	entries, err := a.cfg.Guard.List(ctx)
	if err != nil {
		return nil, err
	}
	for i := range entries {
		if entries[i].Run == run && entries[i].BootID == a.cfg.BootID {
			return &entries[i], nil
		}
	}
	return nil, nil
}

// setGraceDeadline tells the guard to kill the run when its grace period is over, in case the agent dies before then.
// It reports whether the guard has already sent SIGTERM. If so, the caller must not send another, because a second
// SIGTERM makes some programs abort.
func (r *runner) setGraceDeadline(ctx context.Context, in input) (termSent bool) {
	termSent, err := r.sendGraceDeadline(ctx, in)
	if err != nil {
		r.agent.warn("failed to register grace period with berth-guard; it won't be enforced if berthd exits",
			err, "run", r.run)
	}
	return termSent
}

// sendGraceDeadline is like setGraceDeadline, but returns errors instead of logging them.
func (r *runner) sendGraceDeadline(ctx context.Context, in input) (termSent bool, err error) {
	a := r.agent
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	stored, _ := in.progress.lifecycle.Deadline()
	kill := (in.killAt() + graceSlack).Milliseconds()
	if stored.Kill != 0 {
		kill = min(kill, stored.Kill)
	}

	// Term is left at 0, because the agent sends SIGTERM itself.
	d, err := r.newGuardDeadline(checkpoint.Deadline{Kill: kill})
	if err != nil {
		return false, err
	}
	if err := a.cfg.Guard.Stop(ctx, d); err != nil {
		return false, err
	}

	// The guard can only have sent SIGTERM if the run already had a deadline.
	if stored.Kill == 0 {
		return false, nil
	}
	entry, err := a.guardEntry(ctx, r.run)
	if err != nil {
		return false, err
	}
	return entry != nil && entry.Termed != 0, nil
}

// clearDeadline removes the guard's entry for a run that no longer has a container. If that fails, the garbage
// collector removes it later.
func (r *runner) clearDeadline(ctx context.Context) {
	p := &r.progress
	deadline, _ := p.lifecycle.Deadline()
	mayHaveEntry := deadline.Kill != 0 || p.stop.graceStart != 0 || p.guard.entry != nil || p.guard.killedBeforeStart
	if !mayHaveEntry {
		return
	}
	if err := r.agent.cfg.Guard.Clear(ctx, r.run); err != nil {
		r.agent.warn("failed to clear run deadline; will retry", err, "run", r.run)
	}
}
