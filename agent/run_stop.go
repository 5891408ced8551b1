package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"berth/agent/containerspec"
	"berth/agent/images"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
	"berth/runtime/logwriter"
)

// This file holds the actions that stop a run: send SIGTERM, send SIGKILL once the grace period is over, and delete the
// container. The runner, the goroutine that manages the run, executes one action at a time, as chosen by stepStop.
//
// Values named end are the run's final report, which tells the cluster how the run ended. The checkpoint is the agent's
// state on disk. Calls to cfg.Crash only have an effect in tests.

// terminate sends the container its stop signal: SIGTERM, or the image's STOPSIGNAL if the image's own init runs as
// PID 1. It returns an error only if the checkpoint can't be written.
func (r *runner) terminate(ctx context.Context, in input) error {
	a := r.agent
	p := &r.progress
	grace := in.stopGrace()

	// The grace period starts with the first attempt and is saved to disk, so that neither an unavailable runtime nor a
	// restart of berthd extends it.
	firstAttempt := p.stop.graceStart == 0
	if firstAttempt {
		// If it was the agent's own decision to stop the run, save that first. Otherwise, after a crash, the next agent
		// would let the container keep running.
		if p.end != nil {
			if err := a.checkpoint.SaveEnd(*p.end); err != nil {
				return err
			}
		}
		if err := a.checkpoint.SaveGraceStart(r.run, a.bootTimestamp()); err != nil {
			return err
		}
		p.stop.graceStart = a.cfg.Boottime()
	}

	a.cfg.Crash(crashBeforeTerm)
	r.writeStopNotice(in)

	// Tell the guard, a separate process, to kill the run after the grace period even if the agent dies. If the guard
	// has already sent SIGTERM, don't send another, because that makes some programs abort. Pass a fresh r.input(),
	// because the in parameter was captured before the grace period started.
	termSentByGuard := r.setGraceDeadline(ctx, r.input())
	if termSentByGuard {
		r.recordTermSent(in)
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	err := a.cfg.Runtime.Signal(ctx, r.run, r.container.StopSignal)
	if err != nil {
		r.containerStale = true
	}
	if err != nil && !errors.Is(err, runtime.ErrNotRunning) {
		r.reportReason(in, model.PhaseStopping, reasonTermFailed,
			fmt.Sprintf("can't send SIGTERM (%s); sending SIGKILL in %s", r.redact(err), words.Duration(grace)))
		r.retryLater("send SIGTERM", err)
		p.retryAt = min(p.retryAt, r.killAt()) // the backoff must not delay SIGKILL
		return nil
	}

	// ErrNotRunning only means that the main process has exited. Any others get SIGKILL after the grace period.
	r.recordTermSent(in)
	return nil
}

// recordTermSent records that SIGTERM has been sent, and reports the run as stopping.
func (r *runner) recordTermSent(in input) {
	r.failures = 0
	r.progress.stop.termSent = true
	r.agent.cfg.Crash(crashAfterTerm)
	reason, message := r.explainStop(in)
	r.reportReason(in, model.PhaseStopping, reason, message)
}

// explainStop returns the reason and message that tell the user why the run is stopping.
func (r *runner) explainStop(in input) (reason, message string) {
	p := &r.progress
	untilKill := min(in.stopGrace(), r.killAt()-p.stop.graceStart).Round(time.Second)

	assignment := in.assignment
	var cause string
	if assignment != nil {
		reason = stopReason(assignment)
		cause = assignment.StopMessage
	} else {
		// The cluster doesn't know this container, which may be left over from before a restore, and an admin has
		// asked to stop it.
		reason = "restored"
		cause = "quarantined container stopped by an admin"
		assignment = &model.Assignment{} // only supplies the default signal name below
	}

	// The agent's own reason for stopping the run takes precedence.
	if p.end != nil {
		reason = p.end.Reason
		cause = p.end.Message
	}

	signal := assignment.Spec.StopSignalName()
	message = fmt.Sprintf("sent %s, will send SIGKILL in %s", signal, words.Duration(untilKill))
	if cause != "" {
		message = cause + "; " + message
	}
	return reason, message
}

// writeStopNotice tells the container why it's being stopped and when it will be killed.
func (r *runner) writeStopNotice(in input) {
	reason, message := r.explainStop(in)
	n := notice{Stopping: &stopNotice{
		Reason:  reason,
		Message: message,
		KillAt:  r.toWallClock(r.killAt()),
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
	p := &r.progress
	now := a.cfg.Boottime()
	p.stop.killedAt = cmp.Or(p.stop.killedAt, now)
	p.stop.nextKillAt = now + killTimeout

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
	c := *r.container
	c.State = runtime.StateExited
	c.Pid = 0
	c.Exit = runtime.Exit{At: time.Now()}
	p.exitedMS = a.cfg.Boottime().Milliseconds()
	r.setContainer(&c)
	if in.containerStale { // the runtime already wasn't responding before the kill
		r.reportDelay(in, reasonKilled, "all processes killed; waiting for the container runtime to confirm")
	}
}

// deleteContainer deletes a container that has no running process. The run's final report is saved and sent first, so
// that nobody has to wait for the deletion. It returns an error only if the checkpoint can't be written.
func (r *runner) deleteContainer(ctx context.Context, next action, in input) error {
	a := r.agent
	if err := r.saveEnd(ctx, next.end, in); err != nil {
		return err
	}

	// Send the final report now if the process has exited. A container that looks unstarted may actually be starting,
	// after a call to Start that timed out, and only an attempt to delete it can tell. So its report waits until a
	// deletion has been tried.
	canReport := r.container.State == runtime.StateExited || r.progress.stop.deleteFailed
	if canReport && next.end != nil && in.owesEndReport() {
		r.reportEndAndFaults(ctx, next.end, in)
	}

	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	a.cfg.Crash(crashBeforeDelete)
	if err := a.cfg.Runtime.Delete(ctx, r.run); err != nil {
		r.handleDeleteError(in, err)
		return nil
	}

	endedByCluster := in.assignment == nil || in.assignment.Phase.IsTerminal()
	if next.end == nil && endedByCluster {
		r.logEndByCluster(in)
	}

	r.failures = 0
	r.progress.release.failedAt = 0
	r.clearDeadline(ctx)
	a.removeNotice(r.run)

	// A container without an assignment has its devices recorded only in its labels. Remember them for releaseDevices.
	if in.assignment == nil {
		placement, _ := containerspec.ParseLabels(r.container) // even after an error, the valid labels are filled in
		r.progress.release.orphanDevices = releasesOf(r.run, placement.Epoch, placement.Devices)
		a.count(&a.stats.Reaped)
	}

	r.setContainer(nil)
	a.cfg.Crash(crashAfterDelete)
	return nil
}

// linkTimeout is how long the end of a job waits for its outputs, the files in its working directory, to be linked
// into its results. Any that remain are linked before the volume is unmounted.
const linkTimeout = actionTimeout / 2

// saveEnd saves everything that must outlive the container: its output, final report, run time and metrics. The end
// argument is nil if the cluster has already ended the run, or if the run will continue in a new container.
func (r *runner) saveEnd(ctx context.Context, end *model.RunReport, in input) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	// Link a job's outputs into its results first. That way, syncOutput syncs the links too, and the cluster hears
	// about the results before it hears that the run has ended.
	var volumeDir, warning string
	continuesInNewContainer := end == nil && in.isRestarting()
	if !continuesInNewContainer {
		volumeDir = r.mountResults(ctx, in.assignment)
	}
	if volumeDir != "" {
		linkCtx, cancel := context.WithTimeout(ctx, linkTimeout)
		warning = r.agent.linkOutputs(linkCtx, r.progress.mountedDisk, volumeDir)
		cancel()
	}

	if end != nil {
		cudaWarning := r.addCUDAWarning(end, in)
		r.syncOutput(ctx, warning, cudaWarning)
		if err := r.agent.checkpoint.SaveEnd(*end); err != nil {
			return err
		}
	} else {
		// The cluster may have ended the run without knowing how long it ran.
		r.agent.saveLifetimes([]model.RunLifetime{{
			Run:     r.run,
			LivedMS: in.livedMS(),
			Unused:  in.progress.lifecycle.Unused,
		}})
	}

	r.progress.end = end
	if volumeDir != "" {
		r.saveMetrics(volumeDir)
	}
	if in.assignment != nil {
		// From now on, the log counts toward the size limit for the logs of finished runs.
		r.agent.collector.AddEndedLog(r.run, images.OwnerOf(in.assignment))
	}
	return nil
}

// syncOutput waits for the last lines of the run's log, and then syncs the log and the run's files, so that a power
// cut can't leave a finished job without its results. Errors are only logged, so that a failing disk can't keep the
// run from finishing. Each warning that isn't empty is added to the log.
func (r *runner) syncOutput(ctx context.Context, warnings ...string) {
	a := r.agent
	logPath := a.LogPath(r.run)

	logComplete := false
	if r.container.State == runtime.StateExited {
		logComplete = logwriter.Finish(ctx, logPath)
	}
	if logComplete {
		// If the log writer was killed, add a note that the log is cut short. That isn't needed if the exit status is
		// unknown, because the run's final report then already explains it.
		if r.container.Exit.Known {
			logwriter.NoteKilledWriter(logPath)
		}
		r.noteOutsideLinks(ctx)
		for _, warning := range warnings {
			if warning != "" {
				logwriter.Note(logPath, "warning: "+warning)
			}
		}

		a.mu.Lock()
		r.logComplete = true
		a.mu.Unlock()
	}

	err := logwriter.Sync(logPath)
	if id := r.progress.mountedDisk; id != "" && !containerspec.IsTemporary(id) {
		err = errors.Join(err, a.cfg.Volumes.Sync(ctx, id))
	}
	if err != nil {
		a.warn("failed to sync the run's files; a power cut could lose them", err, "run", r.run)
	}
}

// deleteTimeout is how long deleting a container may keep failing before its GPUs count as stuck. Jobs give up waiting
// for a stuck run's volume, so the timeout is long enough for a move of that volume to be retried first.
const deleteTimeout = 10 * time.Minute

// handleDeleteError reports why the container can't be deleted, and schedules a retry. The run keeps its devices until
// the deletion succeeds.
func (r *runner) handleDeleteError(in input, err error) {
	r.containerStale = true
	r.progress.stop.deleteFailed = true
	err = fmt.Errorf("can't remove the container: %w", err)

	// The status of a finished run can't change anymore, so the only way to report the error is as a problem with the
	// run's devices.
	endedByCluster := in.assignment != nil && in.assignment.Phase.IsTerminal()
	if r.progress.endSent || endedByCluster {
		r.retryRelease(in, "delete", err, deleteTimeout)
		return
	}
	r.reportDelay(in, reasonContainerLeft, r.redact(err).Error()+" (retrying)")
	r.retryLater("delete", err)
}

// reportStuck handles a run whose processes have survived SIGKILL. It reports the devices as stuck, and sends the run's
// final report if that's still due. The agent keeps trying to kill the processes.
func (r *runner) reportStuck(in input) {
	text := message.New("processes are still running %s after SIGKILL, probably because a device or disk failed",
		words.Duration(killTimeout)).Advise("The devices stay allocated until the processes exit or the node reboots")
	p := &r.progress
	p.stuckReported = true

	if in.owesEndReport() {
		end := p.end
		if end == nil {
			end = newEndReport(in.assignment, model.PhaseFailed, reasonUnkillable, text.Message)
		}
		stuck := *end
		stuck.LivedMS = in.livedMS()
		stuck.Unused = in.progress.lifecycle.Unused
		r.reportEnd(&stuck)
	}

	placement, _ := containerspec.ParseLabels(r.container) // even after an error, the valid labels are filled in
	r.reportStuckDevices(releasesOf(r.run, placement.Epoch, placement.Devices), text)
}

// killAt is like input.killAt, but reflects changes that the current action has made to the runner's progress.
func (r *runner) killAt() time.Duration {
	in := r.input()
	return in.killAt()
}
