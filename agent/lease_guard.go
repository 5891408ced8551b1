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

// A runner stores its run's deadline twice: first with the guard, and then in the agent's checkpoint. The comment at
// the top of lease_deadline.go explains what a deadline is.

// Guard is a separate process that stops runs at their deadlines, even while berthd is paused or dead. guard.Client
// implements it. When Set or Stop returns nil, the deadline has been stored.
type Guard interface {
	// Set stores a deadline. It returns guard.ErrEarlier if the guard already has a later one for the same run.
	Set(ctx context.Context, d guard.Deadline) error
	// Stop stores a deadline, even if the guard already has a later one.
	Stop(ctx context.Context, d guard.Deadline) error
	// Clear removes a run's deadline, if it has one.
	Clear(ctx context.Context, run string) error
	// ThawLater thaws a run's cgroups after guard.ThawDelay.
	ThawLater(ctx context.Context, run string, cgroups []string) error
	// List returns the stored deadlines, and what the guard has done about each.
	List(ctx context.Context) ([]guard.Entry, error)
}

// maxGuardQueries is the number of failed queries after which the agent reports the end of a run without knowing
// whether the guard has ended the run.
const maxGuardQueries = 5

// graceSlack is the delay between the end of a run's grace period and the guard's SIGKILL. The agent normally kills the
// run first.
const graceSlack = time.Second

// setDeadline stores the deadline of the run with the guard and then in the checkpoint. An error means that the
// checkpoint can't be written.
func (r *runner) setDeadline(ctx context.Context, in input) error {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	a := r.agent
	p := &r.progress
	next := p.lifecycle
	if next.StartedMS == 0 {
		next.BootID = a.cfg.BootID
	}

	next.Lease, next.Max = in.wantedDeadlines()
	err := r.sendDeadline(ctx, in, &next)
	if errors.Is(err, guard.ErrEarlier) {
		// The lease was extended before the cluster was restored or this agent crashed. Use the guard's deadline.
		var entry *guard.Entry
		if entry, err = a.guardEntry(ctx, r.run); entry != nil {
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

// sendDeadline sends the guard the earlier of next's two deadlines, or clears the guard's entry if next has neither.
func (r *runner) sendDeadline(ctx context.Context, in input, next *checkpoint.Lifecycle) error {
	a := r.agent
	end, _ := next.Deadline()
	if end.Kill == 0 {
		return a.cfg.Guard.Clear(ctx, r.run)
	}

	d, err := r.newGuardDeadline(end)
	if err != nil {
		return err
	}

	shortened := in.assignment.Lease != nil && in.assignment.Lease.IsShortened
	in.progress.lifecycle = *next
	d.Notice, d.NoticeText = a.noticePath(r.run), r.expiryNotice(&in, end)
	if end.Kill == next.Max.Kill || shortened { // Stop allows an earlier time: Max is only an estimate until the process starts
		return a.cfg.Guard.Stop(ctx, d)
	}
	return a.cfg.Guard.Set(ctx, d)
}

// newGuardDeadline converts a deadline to the guard's format, which also identifies the container's process and
// cgroups.
func (r *runner) newGuardDeadline(end checkpoint.Deadline) (guard.Deadline, error) {
	d := guard.Deadline{
		Run:    r.run,
		BootID: r.agent.cfg.BootID,
		Term:   max(0, end.Term),
		Kill:   max(1, end.Kill),
		Pid:    r.container.Pid,
		Signal: r.container.StopSignal,
	}

	var err error
	if d.Started, err = r.agent.cfg.ProcessStart(d.Pid); err == nil {
		d.Cgroups, err = r.agent.cfg.CgroupsOf(d.Pid)
	}
	if err != nil {
		r.containerStale = true // the process has exited
		return d, fmt.Errorf("read container cgroups: %w", err)
	}
	return d, nil
}

// handleGuardError schedules a retry after the guard failed to store a deadline. A run that hasn't started fails after
// startTimeout. For one that has, the agent retries forever, and the old deadline stays in force.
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
		p.guard.queried = false
	}
	r.retryGuard(err)
}

// retryGuard backs off from calling the guard. Unlike retryLater, it doesn't delay the run's other actions.
func (r *runner) retryGuard(err error) {
	p := &r.progress
	p.guard.failures++
	p.guard.retryAt = r.agent.cfg.Boottime() + retry.Backoff(p.guard.failures)
	if p.guard.failures == 1 || p.guard.failures%100 == 0 {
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
			p.guard.queried, p.guard.entry = true, nil // the report of the end doesn't wait any longer
		}
		return
	}

	p.guard.queried = true
	p.guard.failures = 0
	p.guard.retryAt = 0
	p.guard.entry = entry

	stored, _ := p.lifecycle.Deadline()
	p.guard.deadlineUnknown = entry == nil || entry.Kill < stored.Kill
	switch {
	case !in.isRunning():
		// Emptied is when the last process was gone after the guard's SIGKILL.
		if entry != nil && entry.Emptied != 0 && (p.exitedMS == 0 || entry.Emptied < p.exitedMS) {
			p.exitedMS = entry.Emptied
		}
	case entry != nil && entry.Kill > stored.Kill && p.lifecycle.Lease.Kill != 0: // a crash came between the guard's write and the agent's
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
// It reports whether the guard has already sent SIGTERM, since a second one makes some programs abort.
func (r *runner) setGraceDeadline(ctx context.Context, in input) (termed bool) {
	a := r.agent
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	stored, _ := in.progress.lifecycle.Deadline()
	kill := (in.killAt() + graceSlack).Milliseconds()
	if stored.Kill != 0 {
		kill = min(kill, stored.Kill)
	}

	d, err := r.newGuardDeadline(checkpoint.Deadline{Kill: kill})
	if err == nil {
		err = a.cfg.Guard.Stop(ctx, d)
	}
	if err == nil && stored.Kill == 0 {
		return false
	}

	var entry *guard.Entry
	if err == nil {
		entry, err = a.guardEntry(ctx, r.run)
	}
	if err != nil {
		a.warn("failed to register grace period with berth-guard; it won't be enforced if berthd exits", err, "run", r.run)
	}
	return entry != nil && entry.Termed != 0
}

// clearDeadline removes the guard's entry for a run that no longer has a container. If that fails, the garbage
// collector removes it later.
func (r *runner) clearDeadline(ctx context.Context) {
	p := &r.progress
	if end, _ := p.lifecycle.Deadline(); end.Kill == 0 && p.stop.graceStart == 0 && p.guard.entry == nil && !p.guard.killedBeforeStart {
		return
	}
	if err := r.agent.cfg.Guard.Clear(ctx, r.run); err != nil {
		r.agent.warn("failed to clear run deadline; will retry", err, "run", r.run)
	}
}
