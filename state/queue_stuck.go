package state

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// isStuck reports whether a pending run can't start until someone intervenes.
func (t runRules) isStuck(run *model.Run) bool {
	code := model.Code(run.Reason)
	switch code {
	case model.CodeKillSwitch, model.CodeUserBlocked, model.CodeWorkspaceArchived, model.CodeMissingPrice,
		model.CodeCostTooHigh, model.ReasonVolumeLost, model.ReasonWaitingForAcceptance:
		return true
	case model.CodeConcurrency:
		return t.isTooLargeForLimits(run)
	default:
		return code.IsImpossible()
	}
}

// isTooLargeForLimits reports whether concurrency limits would block a run even if nothing else were running.
func (t runRules) isTooLargeForLimits(run *model.Run) bool {
	request := admissionRequest{
		workspace: t.workspace(run.Workspace),
		user:      run.User,
		needs:     runTotalsOf(&run.Resources),
		gangSize:  run.Size,
	}
	denial := checkSizeLimits(t, request)
	if denial == nil {
		return false
	}

	// The run exceeds a limit all by itself. But reserved GPUs are exempt from the limits, so it can still start if it
	// fits in an upcoming reservation, or in the current ones. withLaterReservation returns denial itself unless it
	// finds such an upcoming reservation.
	fitsUpcomingReservation := withLaterReservation(t, denial, run, t.at) != denial
	if fitsUpcomingReservation {
		return false
	}
	return !fitsInReservations(t, run, t.at)
}

// announceIfStuck notifies the owner if a run is stuck, once per job and reason. A run with a start timeout is skipped,
// because its owner will be notified when the timeout fails it. The caller must store run.
func (t runRules) announceIfStuck(run *model.Run) {
	alreadyAnnounced := run.StuckReason == run.Reason
	hasStartTimeout := !run.ExpiresAt.IsZero()
	if alreadyAnnounced || hasStartTimeout || !t.isStuck(run) {
		return
	}
	run.StuckReason = run.Reason

	// A job can have many runs, if it is an array or spans several nodes. Announce only the first run that gets stuck
	// for this reason. This run isn't in the "stuck" index for it yet, because the caller hasn't stored it.
	job := instances.Get(t, "id", cmp.Or(run.JobID(), run.Instance))
	if job != nil && memdb.First(runs.Scan(t, "stuck", job.ID, run.Reason)) == nil {
		t.addEventOf("instance.never_starts", job, run.Reason, run.Message)
	}
}

// stuckKey returns a run's key in the "stuck" index, which lists the pending runs known to be stuck, by job and reason.
func stuckKey(r *model.Run) []byte {
	if r.StuckReason == "" || r.Phase != model.PhasePending {
		return nil
	}
	return memdb.Key(cmp.Or(r.JobID(), r.Instance), r.StuckReason, r.ID)
}
