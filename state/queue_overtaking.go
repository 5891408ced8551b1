package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A small run may "overtake" a larger one that is ahead of it in the queue, by starting first on GPUs that would
// otherwise be idle. This file keeps that from starving the larger run (see also model/queue_overtaking.go).
//
// A run that has waited for model.OverdueAfter becomes "overdue", and gets Run.OverdueSince. A queued run that is
// overdue or has an elevated priority is called "bound". Other runs can still overtake a bound run, but they get
// Run.OvertookAt and must "yield" to it later: queue_preempt.go may warn and stop them.

// CanBecomeOverdue reports whether a pending run can become overdue now.
//
// Overdue runs take precedence over fair share, so each user gets at most one per model.OverdueAfter. If the user's
// previous overdue run has started and has at least as many GPUs as this one, the wait counts from when the previous
// run ends. Otherwise a series of large jobs could hold a node forever.
func CanBecomeOverdue(in memdb.Reader, run *model.Run, now time.Time) bool {
	if !HasWaitedLong(run, now) {
		return false
	}

	isRecent := func(at time.Time) bool { return now.Sub(at) < model.OverdueAfter }
	// A multi-node job (a gang) has Size runs, which all count. Size is 0 for any other run.
	gpuMilli := func(r *model.Run) int64 { return r.Resources.GPUMilli() * int64(max(1, r.Size)) }

	for _, other := range overdueRunsOf(in, run.User) {
		if isRecent(other.OverdueSince) {
			return false
		}
		ranRecently := other.Node != "" && (other.Phase.IsActive() || isRecent(other.Times.Ended))
		if ranRecently && gpuMilli(other) >= gpuMilli(run) {
			return false
		}
	}
	return true
}

// endOtherOverdueRuns clears the overdue status of a user's other queued runs when one of their overdue runs is placed.
// Otherwise a user could build up overdue runs behind one of their own, and then start them back to back.
func (t placer) endOtherOverdueRuns(placed *model.Run) {
	if placed.OverdueSince.IsZero() {
		return
	}

	for _, other := range overdueRunsOf(t, placed.User) {
		if other.Phase == model.PhasePending && !other.IsInSameJob(placed) {
			updated := *other
			updated.OverdueSince = time.Time{}
			t.runs.put(&updated)
		}
	}
}

// HasWaitedLong reports whether a run has waited long enough to become overdue, and isn't overdue already. It is the
// part of CanBecomeOverdue that doesn't depend on the user's other runs.
func HasWaitedLong(run *model.Run, now time.Time) bool {
	if now.Sub(run.Since) < model.OverdueAfter || !run.OverdueSince.IsZero() {
		return false
	}
	return !waitsRegardlessOfOthers(run) && !run.NotBefore.After(now)
}

// waitsRegardlessOfOthers reports whether a pending run is waiting for something that stopping other runs wouldn't fix.
func waitsRegardlessOfOthers(run *model.Run) bool {
	if run.AwaitsDependencies || run.Reason == model.ReasonRestartBackoff {
		return true
	}

	// The run may be one that no node can take, or admission may have denied it. Of the admission rules, stopping other
	// runs helps only with concurrency limits.
	code := model.Code(run.Reason)
	return code.IsImpossible() || (code.IsAdmission() && code != model.CodeConcurrency)
}

// markOverdue makes a pending run and the rest of its gang overdue, if CanBecomeOverdue allows it.
func (t placer) markOverdue(run *model.Run) {
	if !CanBecomeOverdue(t, run, t.at) {
		return
	}

	for _, rank := range t.view().StartsWith(run) {
		updated := *rank
		updated.OverdueSince = t.at
		t.runs.put(&updated)
	}

	waited := words.Duration(t.at.Sub(run.Since))
	t.addEventOf("run.waiting", run, run.Reason,
		"moved to the front of the queue after waiting "+waited+"; runs that overtake it can now be preempted")
}

// isBound reports whether r is a queued run that is overdue or has an elevated priority. Runs that overtake such a run
// must yield to it later.
func isBound(r *model.Run) bool {
	hasPrecedence := !r.OverdueSince.IsZero() || r.Priority > 0
	return r.Phase == model.PhasePending && hasPrecedence && !waitsRegardlessOfOthers(r)
}

// boundKey returns a run's key in the "bound" index, which lists the runs that satisfy isBound, overdue ones first.
func boundKey(r *model.Run) []byte {
	if !isBound(r) {
		return nil
	}

	sortPrefix := "1" // overdue
	if r.OverdueSince.IsZero() {
		sortPrefix = "2" // only an elevated priority
	}
	return memdb.Key(sortPrefix, r.ID)
}

// maxBoundRunsChecked limits the work that hasBoundRun does. It is called for every placement, and thousands of jobs
// can have an elevated priority.
const maxBoundRunsChecked = 256

// hasBoundRun reports whether any of the first maxBoundRunsChecked runs in the "bound" index satisfies matches.
func hasBoundRun(in memdb.Reader, matches func(waiting *model.Run) bool) bool {
	checked := 0
	for waiting := range runs.Scan(in, "bound") {
		if checked == maxBoundRunsChecked {
			return false
		}
		if matches(waiting) {
			return true
		}
		checked++
	}
	return false
}

// noteOvertaking sets OvertookAt on a run that is being placed, if it overtakes a larger run that it must later yield
// to. A run that was itself overdue yields only to runs that became overdue earlier. The caller must store placed.
func (t placer) noteOvertaking(placed *model.Run) {
	if !placed.OvertookAt.IsZero() {
		return
	}

	// HasOvertaken depends on OvertookAt, so set the field first. Clear it again if no run was overtaken, or if placed
	// uses only its own reserved GPUs.
	placed.OvertookAt = earliestKnown(placed.OverdueSince, t.at)
	isOvertaken := func(waiting *model.Run) bool {
		return placed.HasOvertaken(waiting) && isLarger(waiting, placed) && competesWith(t, placed, waiting)
	}
	if !hasBoundRun(t, isOvertaken) || IsInOwnReservation(t, placed, t.at) {
		placed.OvertookAt = time.Time{}
	}
}

// competesWith reports whether a new run could delay a waiting one. That's normally true. The exception is a waiting
// run that would exceed a concurrency limit even if every run that overtook it were preempted. Free GPUs are no use to
// such a run, so the new run delays it only if they are both subject to that limit.
func competesWith(in memdb.Reader, run, waiting *model.Run) bool {
	if model.Code(waiting.Reason) != model.CodeConcurrency {
		return true
	}

	var needs RunTotals
	needs.Add(&waiting.Resources, int64(max(1, waiting.Size)))

	blockedByOtherLimit := false // by a limit that doesn't apply to run
	w := workspaces.Get(in, "id", waiting.Workspace)
	for _, limit := range activeLimitsOf(in, w, waiting.User) {
		// Work out the usage if the waiting run started and all the runs that overtook it were preempted.
		usage := CountRuns(in, limit.scope, RunsActive).plus(needs)
		for r := range runs.Scan(in, "overtaking") {
			if limit.scope.includes(r) && r.HasOvertaken(waiting) {
				usage.Add(&r.Resources, -1)
			}
		}

		stillExceeded := usage.milli(limit.Limit) > limit.value*1000 // both in thousandths
		if !stillExceeded {
			continue
		}
		if limit.scope.includes(run) {
			return true // both runs are subject to this limit
		}
		blockedByOtherLimit = true
	}
	return !blockedByOtherLimit
}

// IsInOwnReservation reports whether all of an active run's GPUs are currently reserved for its user or workspace.
func IsInOwnReservation(in memdb.Reader, run *model.Run, now time.Time) bool {
	return len(run.Devices) > 0 && isExemptFromLimits(in, run, run.Devices, now)
}

// isOvertaking reports whether an active run must yield to a run that it overtook and that is still queued.
func isOvertaking(in memdb.Reader, run *model.Run) bool {
	if run.OvertookAt.IsZero() {
		return false
	}

	return hasBoundRun(in, func(waiting *model.Run) bool {
		if !run.HasOvertaken(waiting) {
			return false
		}

		// Normally only a run on a node that the waiting run can use has to yield. The node doesn't matter if the
		// waiting run is held up by a limit, or if preemption has already begun.
		waitsForLimit := model.Code(waiting.Reason) == model.CodeConcurrency
		if waitsForLimit || run.Warnings.Of(model.ReasonGPUsReclaimed) != nil {
			return true
		}
		return isWithinReach(in, run, NodeRuleOf(in, waiting.Workspace, &waiting.Resources))
	})
}
