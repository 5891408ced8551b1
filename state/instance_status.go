package state

import (
	"berth/internal/words"
	"berth/model"
)

// deriveStatus computes an instance's status from its desired state and its latest run, which may be nil. It also
// returns a reason code and a message for the user.
func deriveStatus(inst *model.Instance, run *model.Run) (s model.Status, reason, message string) {
	switch {
	case inst.Desired == model.DesiredDeleted:
		return model.StatusDeleted, "deleting", "removing the container"
	case inst.JobArray != nil:
		return inst.ArrayStatus()
	case run == nil:
		return model.StatusStopped, "never_started", "never started"
	case isSaving(inst, run):
		return model.StatusPending, model.ReasonSavingImage, model.MessageSavingImage
	case hasFinishedSetup(inst, run): // a setup job is deleted once its image is saved, so the save must have failed
		return model.StatusFailed, model.ReasonSaveFailed, "image wasn't saved: " + inst.SaveFailure
	}

	reason = run.Reason
	message = run.Message

	// First handle runs in transition. NextRun is set while a restart that a user requested is waiting for the old run
	// to finish or, in a multi-node job, for the runs of the other ranks.
	stopping := run.Desired == model.RunDesiredStopped && !run.Phase.IsTerminal()
	switch {
	case stopping && inst.NextRun != "":
		return model.StatusPending, "restarting", "waiting for the old container to exit"
	case inst.NextRun != "":
		return model.StatusPending, "restarting", "waiting for the other ranks to stop"
	case stopping:
		reason = "stopping"
	case hasProcess(run) && run.ProgramError != nil:
		message += "; " + run.ProgramError.Message + " (at " + words.ExactTime(run.ProgramError.At) + ")"
	}

	// Then map the run's phase to a status. A sleeping service has no container, and wakes on a request.
	switch {
	case hasProcess(run):
		return model.StatusRunning, reason, message
	case !run.Phase.IsTerminal():
		return model.StatusPending, reason, message
	case run.LeavesServiceAsleep() && inst.Desired == model.DesiredRunning:
		return model.StatusStopped, model.ReasonSleeping, describeSleep(run)
	case run.LeavesServiceAsleep() && inst.StoppedBy != "":
		return model.StatusStopped, model.ReasonStopRequested, "requested by " + inst.StoppedBy
	case run.Phase == model.PhaseFailed, run.Phase == model.PhaseLost:
		return model.StatusFailed, reason, message
	}
	return model.StatusStopped, reason, message
}

// hasProcess reports whether a run's process has started and hasn't exited yet.
func hasProcess(run *model.Run) bool {
	return run.Phase == model.PhaseRunning || run.Phase == model.PhaseStopping
}
