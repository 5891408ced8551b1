package agent

import (
	"context"
	"errors"

	"berth/agent/containerspec"
	"berth/model"
	"berth/runtime"
)

// reportPhase reports that the run has reached phase, unless it's already there or further along.
func (r *runner) reportPhase(in input, phase model.Phase, reason, message string) {
	if in.phase().CanBecome(phase) {
		r.queueReport(in.assignment, phase, reason, message)
	}
}

// reportDelay reports what's holding the run up in its current phase.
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
	run := model.RunReport{
		Run:           a.Run,
		Epoch:         a.Epoch,
		Phase:         phase,
		Reason:        reason,
		Message:       message,
		LocalRestarts: r.progress.lifecycle.Restarts,
	}

	r.agent.mu.Lock()
	run.LivedMS = r.agent.lifetimeAt(r, r.agent.cfg.Boottime().Milliseconds())
	run.Unused = r.process.unused
	r.agent.mu.Unlock()

	if phase == model.PhaseRunning {
		run.Access = r.agent.checkpoint.AccessInfo(a)
	}
	r.agent.reports.Add(model.Report{Runs: []model.RunReport{run}})
}

// reportEndAndFaults sends the run's final report. Any faults on its GPUs are reported first, because they may have
// caused it to fail.
func (r *runner) reportEndAndFaults(ctx context.Context, end *model.RunReport, in input) {
	if end.Phase == model.PhaseFailed {
		r.agent.images.Suspect(in.assignment.Spec.ImageDigest)
	}
	r.agent.devices.ReportFaults(ctx, end, in.assignment.Devices)
	r.agent.devices.TestAfterEnd(ctx, end, in.assignment)
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	r.reportEndAndVolume(ctx, *end, in.assignment)
}

// reportEndAndVolume reports the end of a run. If the run hasn't mounted its volume, the reports also free the storage
// that the cluster has promised to the volume.
func (r *runner) reportEndAndVolume(ctx context.Context, end model.RunReport, a *model.Assignment) {
	id := containerspec.VolumeID(a)
	if id != "" && !a.Volume.OnDisk {
		_, err := r.agent.cfg.Volumes.Inspect(ctx, id)
		end.HasNoVolume = errors.Is(err, runtime.ErrNotFound)
	}
	r.reportEnd(&end)
	if id != "" && r.progress.mountedDisk == "" { // otherwise the report follows the unmount
		r.agent.reportIdleVolume(ctx, id)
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
