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

// The runner of a run (the goroutine that manages it) stores the run's deadline twice: first with the guard, a separate
// process, and then in the agent's checkpoint file. The deadline is the end of the lease (Lease: how long the run may
// live without contact to the cluster) or of max_duration (Max), whichever is earlier. Term and Kill are its times for
// SIGTERM and SIGKILL, in ms on the boot clock; Kill 0 means no deadline.

// Guard ends runs at their deadline, even while this process is paused or dead. Its
// implementation is guard.Client. After a nil error of Set or Stop the deadline is
// stored.
type Guard interface {
	// Set stores a deadline. The error is guard.ErrEarlier if the guard has a later
	// deadline for the same run.
	Set(ctx context.Context, d guard.Deadline) error
	// Stop stores a deadline, even if the stored deadline is later.
	Stop(ctx context.Context, d guard.Deadline) error
	// Clear removes the deadline of a run, if there is one.
	Clear(ctx context.Context, run string) error
	// ThawLater thaws the cgroups of a run after guard.ThawDelay.
	ThawLater(ctx context.Context, run string, cgroups []string) error
	// List returns the stored deadlines with their outcome.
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
	if errors.Is(err, guard.ErrEarlier) { // the lease was extended before a restore or a crash of this agent
		var entry *guard.Entry
		if entry, err = a.guardEntry(ctx, r.run); entry != nil {
			next.Lease = checkpoint.Deadline{Term: entry.Term, Kill: entry.Kill}
		}
	}

	if err != nil {
		r.handleGuardError(in, err)
		return nil
	}

	// Crash has an effect only in tests.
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

// sendDeadline sends the earlier deadline of next to the guard, or clears the guard's entry if next has no deadline.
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

// newGuardDeadline returns the guard's form of a deadline, with the cgroups of the
// container.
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

	if err != nil { // the process has ended
		r.containerStale = true
		return d, fmt.Errorf("read container cgroups: %w", err)
	}
	return d, nil
}

// handleGuardError schedules another try. Before the start the run fails after
// startTimeout. Later the agent tries without limit, while the old deadline stays
// in force.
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

func (r *runner) retryGuard(err error) {
	p := &r.progress
	p.guard.failures++
	p.guard.retryAt = r.agent.cfg.Boottime() + retry.Backoff(p.guard.failures)
	if p.guard.failures == 1 || p.guard.failures%100 == 0 {
		r.agent.warn("berth-guard isn't responding; will retry", err, "run", r.run, "tries", p.guard.failures)
	}
}

// queryGuard reads the guard's entry of the run: its deadline, and whether the
// guard has signalled the run.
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

// guardEntry returns the guard's entry of the run in this boot, or nil.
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

// setGraceDeadline makes the guard kill the run at the end of its grace period, in case the agent dies earlier. termed
// reports whether the guard has already sent SIGTERM: a second SIGTERM makes some programs abort.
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

// clearDeadline removes the guard's entry of a run without a container. After a
// failure the garbage collection removes the entry.
func (r *runner) clearDeadline(ctx context.Context) {
	p := &r.progress
	if end, _ := p.lifecycle.Deadline(); end.Kill == 0 && p.stop.graceStart == 0 && p.guard.entry == nil && !p.guard.killedBeforeStart {
		return
	}
	if err := r.agent.cfg.Guard.Clear(ctx, r.run); err != nil {
		r.agent.warn("failed to clear run deadline; will retry", err, "run", r.run)
	}
}
