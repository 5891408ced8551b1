package state

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// isStuck reports whether a pending run can't start until someone intervenes.
func (t runRules) isStuck(run *model.Run) bool {
	switch code := model.Code(run.Reason); code {
	case model.CodeKillSwitch, model.CodeUserBlocked, model.CodeWorkspaceArchived, model.CodeMissingPrice, model.CodeCostTooHigh,
		model.ReasonVolumeLost, model.ReasonWaitingForAcceptance:
		return true
	case model.CodeConcurrency:
		q := admissionRequest{
			workspace: t.workspace(run.Workspace),
			user:      run.User,
			needs:     runTotalsOf(&run.Resources),
			gangSize:  run.Size,
		}
		denial := checkSizeLimits(t, q)
		return denial != nil && withLaterReservation(t, denial, run, t.at) == denial && !fitsInReservations(t, run, t.at)
	default:
		return code.IsImpossible()
	}
}

// announceIfStuck notifies the owner if run n is stuck, once per job and reason. A run with a start timeout is skipped,
// because its owner is notified when it fails. The caller must store n.
func (t runRules) announceIfStuck(n *model.Run) {
	if n.StuckReason == n.Reason || !n.ExpiresAt.IsZero() || !t.isStuck(n) {
		return
	}
	n.StuckReason = n.Reason

	job := instances.Get(t, "id", cmp.Or(n.JobID(), n.Instance))
	if job != nil && memdb.First(runs.Scan(t, "stuck", job.ID, n.Reason)) == nil {
		t.addEventOf("instance.never_starts", job, n.Reason, n.Message)
	}
}

// stuckKey is a run's key in the "stuck" index.
func stuckKey(r *model.Run) []byte {
	if r.StuckReason == "" || r.Phase != model.PhasePending {
		return nil
	}
	return memdb.Key(cmp.Or(r.JobID(), r.Instance), r.StuckReason, r.ID)
}
