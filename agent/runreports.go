package agent

import "berth/model"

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
		w.runLog().Info("run changed", "phase", phase, "reason", reason, "message", message)
	}
	w.progress.phase, w.progress.reason = phase, reason
	run := model.RunReport{Run: a.Run, Epoch: a.Epoch, Phase: phase, Reason: reason, Message: message}
	w.agent.mu.Lock()
	run.LivedMS = w.agent.lifetimeAt(w, w.agent.cfg.Boottime().Milliseconds())
	run.Unused = w.process.unused
	w.agent.mu.Unlock()
	if phase == model.PhaseRunning {
		run.Access = w.agent.checkpoint.AccessInfo(a)
	}
	w.agent.reports.Add(model.Report{Runs: []model.RunReport{run}})
}
