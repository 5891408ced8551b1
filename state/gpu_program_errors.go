package state

import (
	"time"

	"berth/model"
)

// A program error is a GPU error that the driver blames on a run's own code, rather than on the hardware. The run keeps
// the latest one, to help explain a failure that follows.

// applyProgramError stores a node's report of a program error, and tells the run's users about it. The report may
// arrive after the run has ended.
func (t runRules) applyProgramError(node string, report *model.RunProgramError) {
	// Ignore reports about another placement of the run, and about external runs, which have no GPUs in the cluster.
	run := runs.Get(t, "id", report.Run)
	if run == nil || run.Node != node || run.Epoch != report.Epoch || run.Kind == model.KindExternal {
		return
	}

	// Once a run has ended, the error matters only as the likely cause of its failure. So the run must have just
	// failed, and must not have such a cause yet.
	ended := run.Phase.IsTerminal()
	if ended {
		justFailed := run.Phase == model.PhaseFailed && t.at.Sub(run.EndReportedAt()) <= model.ProgramErrorFailureGap
		if !justFailed || hasRecentProgramError(run, run.EndReportedAt()) {
			return
		}
	}

	updated := *run
	updated.ProgramError = &model.ProgramError{Reason: report.Reason, Message: report.Message, At: t.at}
	if run.ProgramError != nil {
		updated.ProgramError.Events = run.ProgramError.Events // keep counting the events added for this run
	}

	// If the report arrived after the failure, add the error to the run's failure message now.
	if ended {
		updated.ProgramError.At = run.EndReportedAt()
		updated.Message = explainFailure(&updated, run.Message, run.EndReportedAt())
	}

	// Add an event for the error, unless the run has already reached its limit of such events.
	announce := updated.ProgramError.Events < model.MaxProgramErrorEvents
	if announce {
		updated.ProgramError.Events++
	}

	t.put(&updated)
	if announce {
		t.addEventOf("run.program_error", &updated, report.Reason, report.Message)
	}
}

// hasRecentProgramError reports whether the driver reported an error in the run's program shortly before at.
func hasRecentProgramError(run *model.Run, at time.Time) bool {
	return run.ProgramError != nil && at.Sub(run.ProgramError.At) <= model.ProgramErrorFailureGap
}

// explainFailure appends the likely cause, if one is known, to the message for a run that failed at the given time.
func explainFailure(run *model.Run, message string, at time.Time) string {
	if !hasRecentProgramError(run, at) {
		return message
	}
	return message + "; shortly before that, " + run.ProgramError.Message
}
