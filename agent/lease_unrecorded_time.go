package agent

import (
	"os"
	"time"

	"berth/runtime"
)

// A run's process goes on while berthd is down, and that time is charged like any other. This file recovers what berthd
// had no chance to record: the start of the process, and how long it ran before a reboot.

// beginStart records that the run's process is about to be started, in case berthd dies before it can record the
// outcome. It returns an error only if the checkpoint can't be written.
func (r *runner) beginStart() error {
	lifecycle := r.progress.lifecycle
	lifecycle.BootID = r.agent.cfg.BootID
	lifecycle.StartingMS = r.agent.cfg.Boottime().Milliseconds()
	lifecycle.Origin = time.Now().UTC().Add(-milliseconds(lifecycle.Restarts.EarlierMS))
	return r.saveLifecycle(lifecycle)
}

// cancelStart undoes beginStart, once it's known that the container has no process.
func (r *runner) cancelStart() error {
	lifecycle := r.progress.lifecycle
	lifecycle.StartingMS = 0
	lifecycle.Origin = time.Time{}
	return r.saveLifecycle(lifecycle)
}

// hasUnrecordedStart reports whether the container was told to start and has left the created state, but the outcome
// hasn't been recorded.
func (in *input) hasUnrecordedStart() bool {
	lifecycle := &in.progress.lifecycle
	starting := lifecycle.StartingMS != 0 && lifecycle.BootID == in.bootID
	return starting && in.container != nil && in.container.State != runtime.StateCreated
}

// stepUnrecordedStart handles a run for which hasUnrecordedStart is true.
func stepUnrecordedStart(in input) action {
	// If the runtime doesn't know of a start either, the guard may have killed the container before it had a process.
	mayNotHaveStarted := !in.isRunning() && in.container.StartedAt.IsZero()
	if mayNotHaveStarted && in.assignment != nil && in.needsGuardQuery() {
		return stepQueryGuard(in)
	}
	return action{do: doRecoverStart}
}

// recoverStart records the outcome of a start that berthd didn't see through. It returns an error only if the
// checkpoint can't be written.
func (r *runner) recoverStart(in input) error {
	startedAt := in.container.StartedAt
	if startedAt.IsZero() {
		// berthd died before it could give the runtime the start time, too. The process started right after beginStart,
		// if at all. A container that was ended from outside only counts as started if it has written to its log.
		lifecycle := &in.progress.lifecycle
		startedAt = time.Now().Add(milliseconds(lifecycle.StartingMS) - r.agent.cfg.Boottime())
		endedFromOutside := !in.isRunning() && (!in.hasExitStatus() || in.wasEndedByGuard())
		if endedFromOutside && !r.agent.lastOutputTime(r.run).After(startedAt) {
			return r.cancelStart()
		}
	}

	// recordStart expects a running process, and forgets the exit time.
	exitedMS := r.progress.exitedMS
	if err := r.recordStart(startedAt); err != nil {
		return err
	}
	if !in.isRunning() {
		r.progress.exitedMS = exitedMS
	}
	return nil
}

// lastOutputTime returns when a run last wrote to its log, or the zero time if it never has. A time in the future
// says nothing, because the clock has been set back.
func (a *Agent) lastOutputTime(run string) time.Time {
	info, err := os.Stat(a.LogPath(run))
	if err != nil || info.Size() == 0 || info.ModTime().After(time.Now()) {
		return time.Time{}
	}
	return info.ModTime()
}

// recoverLifetime raises the saved lifetime of a run from before a reboot to the time of its last output. That's the
// only evidence of how long the process outlived berthd.
func (a *Agent) recoverLifetime(run string) {
	lifecycle := a.checkpoint.Lifecycle(run, a.cfg.BootID)
	if lifecycle.Origin.IsZero() || a.checkpoint.End(run) != nil {
		return
	}

	if last := a.lastOutputTime(run); last.After(lifecycle.Origin) {
		lifecycle.LivedMS = max(lifecycle.LivedMS, last.Sub(lifecycle.Origin).Milliseconds())
	}

	// From now on, berthd itself touches the log.
	lifecycle.Origin = time.Time{}
	if err := a.checkpoint.SaveLifecycle(run, lifecycle); err != nil {
		a.warn("failed to save run duration", err, "run", run)
	}
}
