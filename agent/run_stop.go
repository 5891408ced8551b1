package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/containerspec"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// This file holds the actions that stop a run's processes: send SIGTERM, and send SIGKILL once the grace period is
// over. The runner, the goroutine that manages the run, executes one action at a time, as chosen by stepStop.
//
// An action reads the run's state from in, a snapshot, and records what it has done in r.progress. The checkpoint is
// the agent's state on disk. Calls to cfg.Crash only have an effect in tests.

// terminate sends the container its stop signal: SIGTERM, or the image's STOPSIGNAL if the image's own init runs as
// PID 1. It returns an error only if the checkpoint can't be written.
func (r *runner) terminate(ctx context.Context, in input) error {
	a := r.agent

	firstAttempt := in.progress.stop.graceStart == 0
	if firstAttempt {
		if err := r.startGracePeriod(in); err != nil {
			return err
		}
		in.progress = r.progress // the steps below need to know when the grace period started
	}

	a.cfg.Crash(crashBeforeTerm)
	r.writeStopNotice(in)

	// Tell the guard, a separate process, to kill the run after the grace period even if the agent dies. If the guard
	// has already sent SIGTERM, don't send another, because that makes some programs abort.
	termSentByGuard := r.setGraceDeadline(ctx, in)
	if termSentByGuard {
		r.recordTermSent(in)
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	err := a.cfg.Runtime.Signal(ctx, r.run, in.container.StopSignal)
	switch {
	case err == nil:
		r.recordTermSent(in)
	case errors.Is(err, runtime.ErrNotRunning):
		// Only the main process is known to have exited. Any others get SIGKILL after the grace period.
		r.containerStale = true
		r.recordTermSent(in)
	default:
		r.containerStale = true
		r.retryTerm(in, err)
	}
	return nil
}

// startGracePeriod starts the time between SIGTERM and SIGKILL. The start is saved to disk, so that neither an
// unavailable runtime nor a restart of berthd extends the period.
func (r *runner) startGracePeriod(in input) error {
	a := r.agent

	// If it was the agent's own decision to stop the run, save that first. Otherwise, after a crash, the next agent
	// would let the container keep running.
	if decision := in.progress.end; decision != nil {
		if err := a.checkpoint.SaveEnd(*decision); err != nil {
			return err
		}
	}

	if err := a.checkpoint.SaveGraceStart(r.run, a.bootTimestamp()); err != nil {
		return err
	}
	r.progress.stop.graceStart = a.cfg.Boottime()
	return nil
}

// retryTerm reports why SIGTERM couldn't be sent, and schedules another attempt.
func (r *runner) retryTerm(in input, err error) {
	r.reportReason(in, model.PhaseStopping, reasonTermFailed,
		fmt.Sprintf("can't send SIGTERM (%s); sending SIGKILL in %s", r.redact(err), words.Duration(in.stopGrace())))

	r.retryLater("send SIGTERM", err)
	r.progress.retryAt = min(r.progress.retryAt, in.killAt()) // the backoff must not delay SIGKILL
}

// recordTermSent records that SIGTERM has been sent, and reports the run as stopping.
func (r *runner) recordTermSent(in input) {
	r.failures = 0
	r.progress.stop.termSent = true
	r.agent.cfg.Crash(crashAfterTerm)
	reason, message := in.explainStop()
	r.reportReason(in, model.PhaseStopping, reason, message)
}

// explainStop returns the reason and message that tell the user why the run is stopping.
func (in *input) explainStop() (reason, message string) {
	var cause string
	switch decision := in.progress.end; {
	case decision != nil:
		// The agent's own reason for stopping the run takes precedence over the cluster's.
		reason = decision.Reason
		cause = decision.Message
	case in.assignment != nil:
		reason = stopReason(in.assignment)
		cause = in.assignment.StopMessage
	default:
		// The cluster doesn't know this container, which may be left over from before a restore, and an admin has
		// asked to stop it.
		reason = "restored"
		cause = "quarantined container stopped by an admin"
	}

	var spec model.RunSpec // the zero value has the default signal
	if in.assignment != nil {
		spec = in.assignment.Spec
	}

	untilKill := (in.killAt() - in.progress.stop.graceStart).Round(time.Second)
	message = fmt.Sprintf("sent %s, will send SIGKILL in %s", spec.StopSignalName(), words.Duration(untilKill))
	if cause != "" {
		message = cause + "; " + message
	}
	return reason, message
}

// writeStopNotice tells the container why it's being stopped and when it will be killed.
func (r *runner) writeStopNotice(in input) {
	reason, message := in.explainStop()
	n := notice{Stopping: &stopNotice{
		Reason:  reason,
		Message: message,
		KillAt:  r.toWallClock(in.killAt()),
	}}
	if in.assignment != nil {
		n.Warnings = in.assignment.Warnings
	}
	r.writeNotice(n.encode())
}

// killContainer sends SIGKILL to the container's cgroup, and waits up to killTimeout for the cgroup to empty.
func (r *runner) killContainer(ctx context.Context, in input) {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	a := r.agent
	runtimeWasDown := in.containerStale

	now := a.cfg.Boottime()
	r.progress.stop.killedAt = cmp.Or(in.progress.stop.killedAt, now)
	r.progress.stop.nextKillAt = now + killTimeout

	a.cfg.Crash(crashBeforeKill)
	a.count(&a.stats.Kills)
	err := a.cfg.Runtime.Kill(ctx, r.run)
	r.containerStale = true
	if err != nil {
		r.retryLater("kill", err)
		return
	}

	r.failures = 0
	a.cfg.Crash(crashAfterKill)

	// Kill succeeded, so no process is left. Record the exit now, in case the runtime stops responding.
	c := *in.container
	c.State = runtime.StateExited
	c.Pid = 0
	c.Exit = runtime.Exit{At: time.Now()}
	r.progress.exitedMS = a.cfg.Boottime().Milliseconds()
	r.setContainer(&c)
	if runtimeWasDown {
		r.reportDelay(in, reasonKilled, "all processes killed; waiting for the container runtime to confirm")
	}
}

// reportStuck handles a run whose processes have survived SIGKILL. It reports the devices as stuck, and sends the run's
// final report if that's still due. The agent keeps trying to kill the processes.
func (r *runner) reportStuck(in input) {
	text := message.New("processes are still running %s after SIGKILL, probably because a device or disk failed",
		words.Duration(killTimeout)).Advise("The devices stay allocated until the processes exit or the node reboots")
	r.progress.stuckReported = true

	if in.owesEndReport() {
		end := in.progress.end
		if end == nil {
			end = newEndReport(in.assignment, model.PhaseFailed, reasonUnkillable, text.Message)
		}
		stuck := *end
		stuck.LivedMS = in.livedMS()
		stuck.Unused = in.progress.lifecycle.Unused
		r.reportEnd(&stuck)
	}

	placement, _ := containerspec.ParseLabels(in.container) // even after an error, the valid labels are filled in
	r.reportStuckDevices(releasesOf(r.run, placement.Epoch, placement.Devices), text)
}
