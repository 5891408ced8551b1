package agent

import (
	"cmp"
	"context"
	"errors"

	"berth/agent/containerspec"
	"berth/model"
	"berth/runtime"
)

// A run's status consists of a phase, a reason and a message. The phase, such as pulling, starting or running, only
// moves forward. The reason is a short code for what's happening within the phase, and the message is for the user.
// When the run ends, the agent sends a final report instead, called end in this file.

// reportPhase reports that the run has reached phase, unless it's already there or further along.
func (r *runner) reportPhase(in input, phase model.Phase, reason, message string) {
	if in.phase().CanBecome(phase) {
		r.queueReport(in.assignment, phase, reason, message)
	}
}

// reportDelay reports what's holding the run up in its current phase. A run that hasn't reached the pulling phase moves
// to it, because that phase covers all of a run's preparation.
func (r *runner) reportDelay(in input, reason, message string) {
	r.reportReason(in, model.PhasePulling, reason, message)
}

// reportReason reports a reason along with phase, or with the run's current phase if that's later. It does nothing if
// the same status was just reported, or if the run has finished.
func (r *runner) reportReason(in input, phase model.Phase, reason, message string) {
	if in.assignment == nil || in.phase().IsTerminal() {
		return
	}
	if !in.phase().CanBecome(phase) {
		phase = in.phase()
	}
	if r.progress.phase != phase || r.progress.reason != reason {
		r.queueReport(in.assignment, phase, reason, message)
	}
}

// queueReport queues a status report for the run, and logs the status if it has changed.
func (r *runner) queueReport(a *model.Assignment, phase model.Phase, reason, message string) {
	if r.progress.phase != phase || r.progress.reason != reason {
		r.runLog().Info("run status changed", "phase", phase, "reason", reason, "message", message)
	}

	r.progress.phase = phase
	r.progress.reason = reason

	report := model.RunReport{
		Run:           a.Run,
		Epoch:         a.Epoch,
		Phase:         phase,
		Reason:        reason,
		Message:       message,
		LocalRestarts: r.progress.lifecycle.Restarts,
	}

	// Add how long the run has been running, and how much of that time it left its GPUs unused.
	r.agent.mu.Lock()
	nowMS := r.agent.cfg.Boottime().Milliseconds()
	report.LivedMS = r.agent.lifetimeAt(r, nowMS)
	report.Unused = r.process.unused
	r.agent.mu.Unlock()

	// The process may go on without the cluster, so these reports can arrive long after the fact.
	if phase == model.PhaseRunning || phase == model.PhaseStopping {
		report.At = model.BootTimestamp{BootID: r.agent.cfg.BootID, BoottimeMS: nowMS}
	}

	// Unless it has to pass a probe first, a run has been running since its process started. That may have been before
	// berthd restarted.
	lifecycle := &r.progress.lifecycle
	startedMS := cmp.Or(lifecycle.FirstStartedMS, lifecycle.StartedMS)
	if phase == model.PhaseRunning && a.Spec.Probe == nil && startedMS > 0 {
		report.At = model.BootTimestamp{BootID: lifecycle.BootID, BoottimeMS: startedMS}
	}

	if phase == model.PhaseRunning {
		report.Access = r.agent.checkpoint.AccessInfo(a) // where the run's published ports can be reached
	}
	r.agent.reports.Add(model.Report{Runs: []model.RunReport{report}})
}

// reportEndAndFaults sends the run's final report. Any faults on the run's GPUs are reported first, because they may be
// why the run failed.
func (r *runner) reportEndAndFaults(ctx context.Context, end *model.RunReport, in input) {
	a := r.agent
	if end.Phase == model.PhaseFailed {
		// A corrupted image could be the cause, so force a check before the image's next use.
		a.images.Suspect(in.assignment.Spec.ImageDigest)
	}
	a.devices.ReportFaults(ctx, end, in.assignment.Devices)
	a.devices.TestAfterEnd(ctx, end, in.assignment) // tests the GPUs if the run failed soon after starting

	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	// If the run never created its volume, tell the cluster, so that it frees the storage that it had reserved.
	report := *end
	volume := containerspec.VolumeID(in.assignment)
	if volume != "" && !in.assignment.Volume.OnDisk {
		_, err := a.cfg.Volumes.Inspect(ctx, volume)
		report.HasNoVolume = errors.Is(err, runtime.ErrNotFound)
	}
	r.reportEnd(&report)

	// Report how much disk space the volume takes. If it's still mounted, unmountDisk does that later.
	unmounted := r.progress.mountedDisk == ""
	if volume != "" && unmounted {
		a.reportIdleVolume(ctx, volume)
	}
}

// reportEnd logs and queues the run's final report.
func (r *runner) reportEnd(end *model.RunReport) {
	r.progress.end = end
	r.progress.endSent = true
	r.progress.phase = end.Phase
	r.progress.reason = end.Reason

	r.logEnd(end)
	r.agent.count(&r.agent.stats.Ends)
	r.agent.reports.Add(model.Report{Runs: []model.RunReport{*end}})

	r.agent.mu.Lock()
	r.reportedEnd = end
	r.agent.mu.Unlock()
}
