package agent

import (
	"context"
	"errors"

	"berth/agent/containerspec"
	"berth/model"
	"berth/runtime"
)

// reportPhase reports that the run has reached a phase, unless it is already in
// this phase or a later one.
func (w *worker) reportPhase(in input, phase model.Phase, reason, message string) {
	if in.phase().CanBecome(phase) {
		w.queueReport(in.assignment, phase, reason, message)
	}
}

// reportDelay reports why the run doesn't leave its phase.
func (w *worker) reportDelay(in input, reason, message string) {
	w.reportReason(in, model.PhasePulling, reason, message)
}

// reportReason reports a reason in the given or a later phase, unless it was the
// last reported reason. For a terminal run reportReason does nothing.
func (w *worker) reportReason(in input, phase model.Phase, reason, message string) {
	if in.assignment == nil || in.phase().IsTerminal() {
		return
	}
	if !in.phase().CanBecome(phase) {
		phase = in.phase()
	}
	if w.progress.phase != phase || w.progress.reason != reason {
		w.queueReport(in.assignment, phase, reason, message)
	}
}

func (w *worker) queueReport(a *model.Assignment, phase model.Phase, reason, message string) {
	if w.progress.phase != phase || w.progress.reason != reason {
		w.runLog().Info("run status changed", "phase", phase, "reason", reason, "message", message)
	}

	w.progress.phase = phase
	w.progress.reason = reason
	run := model.RunReport{
		Run:           a.Run,
		Epoch:         a.Epoch,
		Phase:         phase,
		Reason:        reason,
		Message:       message,
		LocalRestarts: w.progress.lifecycle.Restarts,
	}

	w.agent.mu.Lock()
	run.LivedMS = w.agent.lifetimeAt(w, w.agent.cfg.Boottime().Milliseconds())
	run.Unused = w.process.unused
	w.agent.mu.Unlock()

	if phase == model.PhaseRunning {
		run.Access = w.agent.checkpoint.AccessInfo(a)
	}
	w.agent.reports.Add(model.Report{Runs: []model.RunReport{run}})
}

// reportEndAndFaults reports the end of a run after the faults of its GPUs, which may have caused the end.
func (w *worker) reportEndAndFaults(ctx context.Context, end *model.RunReport, in input) {
	if end.Phase == model.PhaseFailed {
		w.agent.images.Suspect(in.assignment.Spec.ImageDigest)
	}
	w.agent.devices.ReportFaults(ctx, end, in.assignment.Devices)
	w.agent.devices.TestAfterEnd(ctx, end, in.assignment)
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	w.reportEndAndVolume(ctx, *end, in.assignment)
}

// reportEndAndVolume reports the end of a run. If the run hasn't mounted its volume, the reports also free the storage
// that the cluster has promised to the volume.
func (w *worker) reportEndAndVolume(ctx context.Context, end model.RunReport, a *model.Assignment) {
	id := containerspec.VolumeID(a)
	if id != "" && !a.Volume.OnDisk {
		_, err := w.agent.cfg.Volumes.Inspect(ctx, id)
		end.HasNoVolume = errors.Is(err, runtime.ErrNotFound)
	}
	w.reportEnd(&end)
	if id != "" && w.progress.mountedDisk == "" { // otherwise the report follows the unmount
		w.agent.reportIdleVolume(ctx, id)
	}
}

func (w *worker) reportEnd(end *model.RunReport) {
	w.progress.end = end
	w.progress.endSent = true
	w.progress.phase = end.Phase
	w.progress.reason = end.Reason
	w.logEnd(end)
	w.agent.count(&w.agent.stats.Ends)
	w.agent.reports.Add(model.Report{Runs: []model.RunReport{*end}})
	w.agent.mu.Lock()
	w.reportedEnd = end
	w.agent.mu.Unlock()
}
