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

// terminate sends the container's stop signal: SIGTERM, or the STOPSIGNAL of an image whose own init runs as PID 1. The
// grace period starts with the first attempt and is stored on disk, so that neither an unavailable runtime nor a restart
// of the daemon extends the grace period. An error means that the checkpoint, the agent's file on disk, can't be
// written.
func (r *runner) terminate(ctx context.Context, in input) error {
	a := r.agent
	p := &r.progress
	grace := in.stopGrace()
	if p.stop.graceStart == 0 {
		// p.end says how the agent has decided to end the run. Save it first: otherwise, after a crash, the next agent
		// would let the container run on.
		if p.end != nil {
			if err := a.checkpoint.SaveEnd(*p.end); err != nil {
				return err
			}
		}
		if err := a.checkpoint.SaveGraceStart(r.run, a.stamp()); err != nil {
			return err
		}
		p.stop.graceStart = a.cfg.Boottime()
	}

	a.cfg.Crash(crashBeforeTerm) // only tests crash at such points
	r.writeStopNotice(in)
	// The guard, a separate process, kills the run after the grace period even if the agent dies. If the guard has
	// already sent SIGTERM, no second one is sent, because that makes some programs abort.
	if sentByGuard := r.setGraceDeadline(ctx, r.input()); sentByGuard {
		r.recordTermSent(in)
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	err := a.cfg.Runtime.Signal(ctx, r.run, r.container.StopSignal)
	r.containerStale = r.containerStale || err != nil
	if err != nil && !errors.Is(err, runtime.ErrNotRunning) {
		r.reportReason(in, model.PhaseStopping, reasonTermFailed,
			fmt.Sprintf("can't send SIGTERM (%s); sending SIGKILL in %s", r.redact(err), words.Duration(grace)))
		r.retryLater("send SIGTERM", err)
		p.retryAt = min(p.retryAt, r.killAt())
		return nil
	}

	// ErrNotRunning means that the main process has ended. Other processes may still live; SIGKILL ends them after the
	// grace period.
	r.recordTermSent(in)
	return nil
}

// recordTermSent records and reports a SIGTERM.
func (r *runner) recordTermSent(in input) {
	r.failures = 0
	r.progress.stop.termSent = true
	r.agent.cfg.Crash(crashAfterTerm)
	reason, message := r.explainStop(in)
	r.reportReason(in, model.PhaseStopping, reason, message)
}

// explainStop returns for the user why the run is stopping.
func (r *runner) explainStop(in input) (reason, message string) {
	p := &r.progress
	left := min(in.stopGrace(), r.killAt()-p.stop.graceStart).Round(time.Second)

	// A container without an assignment belongs to no run, as after the restore of a snapshot: it is "in quarantine".
	reason = "restored"
	cause := "quarantined container stopped by an admin"
	if in.assignment != nil {
		reason = stopReason(in.assignment)
		cause = in.assignment.StopMessage
	}

	if p.end != nil {
		reason = p.end.Reason
		cause = p.end.Message
	}

	message = fmt.Sprintf("sent %s, will send SIGKILL in %s", cmp.Or(in.assignment, &model.Assignment{}).Spec.StopSignalName(), words.Duration(left))
	if cause != "" {
		message = cause + "; " + message
	}
	return reason, message
}

// writeStopNotice tells the container why it is stopping and when it will be
// killed.
func (r *runner) writeStopNotice(in input) {
	reason, message := r.explainStop(in)
	r.writeNotice(notice{
		Warnings: cmp.Or(in.assignment, &model.Assignment{}).Warnings,
		Stopping: &stopNotice{Reason: reason, Message: message, KillAt: r.toWallClock(r.killAt())},
	}.encode())
}

// killContainer sends SIGKILL to the container's cgroup and waits for up to
// killTimeout until the cgroup is empty. A nil error of Kill means that no process
// is left, even if the runtime doesn't answer afterwards.
func (r *runner) killContainer(ctx context.Context, in input) {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	a, p, now := r.agent, &r.progress, r.agent.cfg.Boottime()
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
	c := *r.container
	c.State = runtime.StateExited
	c.Pid = 0
	c.Exit = runtime.Exit{At: time.Now()}
	p.exitedMS = a.cfg.Boottime().Milliseconds()
	r.setContainer(&c)
	if in.containerStale {
		r.reportDelay(in, reasonKilled, "all processes killed; waiting for the container runtime to confirm")
	}
}

// deleteContainer deletes a container without a live process. The end of its run is stored and reported first, so that
// nobody waits for the deletion. An error means that the checkpoint can't be written.
func (r *runner) deleteContainer(ctx context.Context, next action, in input) error {
	a := r.agent
	if err := r.saveEnd(ctx, next.end, in); err != nil {
		return err
	}

	// A container that seems unstarted may be starting after a timeout. Only an attempt to delete it tells.
	if next.end != nil && in.owesEndReport() && (r.container.State == runtime.StateExited || r.progress.stop.deleteFailed) {
		r.reportEndAndFaults(ctx, next.end, in)
	}

	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	a.cfg.Crash(crashBeforeDelete)
	if err := a.cfg.Runtime.Delete(ctx, r.run); err != nil {
		r.handleDeleteError(in, err)
		return nil
	}

	if next.end == nil && (in.assignment == nil || in.assignment.Phase.IsTerminal()) {
		r.logEndByCluster(in)
	}

	r.failures = 0
	r.progress.release.failedAt = 0
	r.clearDeadline(ctx)
	a.removeNotice(r.run)
	if in.assignment == nil {
		placement, _ := containerspec.ParseLabels(r.container)
		r.progress.release.orphanDevices = releasesOf(r.run, placement.Epoch, placement.Devices)
		a.count(&a.stats.Reaped)
	}

	r.setContainer(nil)
	a.cfg.Crash(crashAfterDelete)
	return nil
}

// saveEnd stores all that must outlive a container. end is nil if the cluster has ended the run, or if it continues in a
// new container.
func (r *runner) saveEnd(ctx context.Context, end *model.RunReport, in input) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	if end != nil {
		r.syncOutput(ctx)
		if err := r.agent.checkpoint.SaveEnd(*end); err != nil {
			return err
		}
	} else { // the cluster may have ended the run without knowing how long it ran
		r.agent.saveLifetimes([]model.RunLifetime{{
			Run:     r.run,
			LivedMS: in.livedMS(),
			Unused:  in.progress.lifecycle.Unused,
		}})
	}

	r.progress.end = end
	if end != nil || !in.isRestarting() {
		r.saveMetrics(ctx, in.assignment)
	}
	if in.assignment != nil {
		r.agent.collector.AddEndedLog(r.run, images.OwnerOf(in.assignment))
	}
	return nil
}

// syncOutput waits for the last lines of a run's log, and makes the log and the run's files durable, so that a power cut
// can't leave a finished job without its results. A failing disk doesn't keep the run from ending.
func (r *runner) syncOutput(ctx context.Context) {
	a := r.agent
	if r.container.State == runtime.StateExited && logwriter.Finish(ctx, a.LogPath(r.run)) {
		if r.container.Exit.Known { // otherwise, the run's reason explains it
			logwriter.NoteKilledWriter(a.LogPath(r.run))
		}
		r.noteOutsideLinks(ctx)
		a.mu.Lock()
		r.logComplete = true
		a.mu.Unlock()
	}

	err := logwriter.Sync(a.LogPath(r.run))
	if id := r.progress.mountedDisk; id != "" && !containerspec.IsTemporary(id) {
		err = errors.Join(err, a.cfg.Volumes.Sync(ctx, id))
	}
	if err != nil {
		a.warn("failed to sync the run's files; a power cut could lose them", err, "run", r.run)
	}
}

// deleteTimeout is how long a container may resist deletion before its GPUs count as stuck. It outlasts a volume move's
// retries, because a job doesn't wait for a volume that a stuck run holds.
const deleteTimeout = 10 * time.Minute

// handleDeleteError reports why the container can't be deleted and schedules
// another try. The devices stay held until then.
func (r *runner) handleDeleteError(in input, err error) {
	r.containerStale = true
	r.progress.stop.deleteFailed = true
	err = fmt.Errorf("can't remove the container: %w", err)
	if r.progress.endSent || in.assignment != nil && in.assignment.Phase.IsTerminal() {
		r.retryRelease(in, "delete", err, deleteTimeout)
		return
	}
	r.reportDelay(in, reasonContainerLeft, r.redact(err).Error()+" (retrying)")
	r.retryLater("delete", err)
}

// reportStuck handles a run whose processes survive SIGKILL: reportStuck reports the devices as stuck, and reports the
// end of the run unless that was already done. The agent keeps trying to kill the run.
func (r *runner) reportStuck(in input) {
	text := message.New("processes are still running %s after SIGKILL, probably because a device or disk failed",
		words.Duration(killTimeout)).Advise("The devices stay allocated until the processes exit or the node reboots")
	p := &r.progress
	p.stuckReported = true
	if a := in.assignment; in.owesEndReport() {
		stuck := *cmp.Or(p.end, newEndReport(a, model.PhaseFailed, reasonUnkillable, text.Message))
		stuck.LivedMS = in.livedMS()
		stuck.Unused = in.progress.lifecycle.Unused
		r.reportEnd(&stuck)
	}

	placement, _ := containerspec.ParseLabels(r.container)
	r.reportStuckDevices(releasesOf(r.run, placement.Epoch, placement.Devices), text)
}

func (r *runner) killAt() time.Duration {
	in := r.input()
	return in.killAt()
}
