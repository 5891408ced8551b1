package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The bound on being passed (model/queue_overtaking.go) has two marks. A waiting run gets Run.OverdueSince, and a run that is placed
// while a larger run is overdue gets Run.OvertookAt. queue_preempt.go warns and stops such runs.

// MayBecomeOverdue reports whether a pending run becomes overdue now.
//
// An overdue run goes before the fair share. So a user gets at most one in each model.OverdueAfter. If the previous one has
// started and has at least as many GPUs, this time counts from its end. Otherwise a series of large jobs would keep a host
// for ever.
func MayBecomeOverdue(in memdb.Reader, run *model.Run, now time.Time) bool {
	if !HasWaitedLong(run, now) {
		return false
	}

	isRecent := func(at time.Time) bool { return now.Sub(at) < model.OverdueAfter }
	gpuMilli := func(r *model.Run) int64 { return r.Resources.GPUMilli() * int64(max(1, r.Size)) }
	for _, other := range overdueRunsOf(in, run.User) {
		hasHadTurn := other.Node != "" && (other.Phase.IsActive() || isRecent(other.Times.Ended))
		if isRecent(other.OverdueSince) || hasHadTurn && gpuMilli(other) >= gpuMilli(run) {
			return false
		}
	}
	return true
}

// endOtherOverdueRuns makes the other waiting runs of a user ordinary runs again, when an overdue run of the user starts.
// Otherwise the user could collect overdue runs behind one of her own runs, and then start one after another.
func (t placer) endOtherOverdueRuns(placed *model.Run) {
	if placed.OverdueSince.IsZero() {
		return
	}
	for _, other := range overdueRunsOf(t, placed.User) {
		if other.Phase == model.PhasePending && !other.IsOfSameJob(placed) {
			n := *other
			n.OverdueSince = time.Time{}
			t.runs.put(&n)
		}
	}
}

// HasWaitedLong is the part of MayBecomeOverdue that doesn't depend on the other runs of the user.
func HasWaitedLong(run *model.Run, now time.Time) bool {
	return now.Sub(run.Since) >= model.OverdueAfter && run.OverdueSince.IsZero() && !isHeldByItself(run) && !run.NotBefore.After(now)
}

// isHeldByItself reports whether a pending run waits for something that the stop of other runs wouldn't change.
func isHeldByItself(run *model.Run) bool {
	code := model.Code(run.Reason)
	return run.AwaitsDependencies || run.Reason == model.ReasonRestartBackoff || code.IsImpossible() ||
		code.IsAdmission() && code != model.CodeConcurrency
}

// markOverdue makes a pending run overdue, with its gang, if the rule allows that.
func (t placer) markOverdue(run *model.Run) {
	if !MayBecomeOverdue(t, run, t.at) {
		return
	}
	for _, rank := range t.view().StartsWith(run) {
		n := *rank
		n.OverdueSince = t.at
		t.runs.put(&n)
	}
	t.addEventOf("run.waiting", run, run.Reason,
		"moved to the front of the queue after waiting "+words.Duration(t.at.Sub(run.Since))+"; runs that overtake it can now be preempted")
}

// isBound reports whether a run waits, and others pass it only on borrowed GPUs.
func isBound(r *model.Run) bool {
	return r.Phase == model.PhasePending && (!r.OverdueSince.IsZero() || r.Priority > 0) && !isHeldByItself(r)
}

// boundKey is the key of the index of such runs. Overdue runs come first.
func boundKey(r *model.Run) []byte {
	if !isBound(r) {
		return nil
	}
	rank := "1"
	if r.OverdueSince.IsZero() {
		rank = "2"
	}
	return memdb.Key(rank, r.ID)
}

// hasBoundRun reports whether a waiting run that others pass only on borrowed GPUs matches. It reads a limited number of runs,
// because each placement asks, and thousands of jobs can have a priority.
func hasBoundRun(in memdb.Reader, matches func(waiting *model.Run) bool) bool {
	left := 256
	for waiting := range runs.Scan(in, "bound") {
		if left--; left < 0 || matches(waiting) {
			return left >= 0
		}
	}
	return false
}

// noteOvertaking sets OvertookAt of a run that is being placed, if the run passes a larger run for which it must make room. A
// run that was overdue itself makes room only for runs that were overdue before. The caller writes n.
func (t placer) noteOvertaking(n *model.Run) {
	if !n.OvertookAt.IsZero() {
		return
	}
	n.OvertookAt = earliestKnown(n.OverdueSince, t.at)
	isOvertaken := func(waiting *model.Run) bool {
		return n.HasOvertaken(waiting) && isLarger(waiting, n) && competesWith(t, n, waiting)
	}
	if !hasBoundRun(t, isOvertaken) || IsInOwnReservation(t, n, t.at) {
		n.OvertookAt = time.Time{}
	}
}

// competesWith reports whether a new run can delay a waiting run. If runs that won't make room fill a limit of the waiting
// run, only a run under this limit can.
func competesWith(in memdb.Reader, run, waiting *model.Run) bool {
	if model.Code(waiting.Reason) != model.CodeConcurrency {
		return true
	}

	var needs RunTotals
	needs.Add(&waiting.Resources, int64(max(1, waiting.Size)))
	filled := false
	for _, l := range activeLimitsOf(in, workspaces.Get(in, "id", waiting.Workspace), waiting.User) {
		held := CountRuns(in, l.scope, RunsActive).plus(needs)
		for r := range runs.Scan(in, "overtaking") {
			if l.scope.includes(r) && r.HasOvertaken(waiting) {
				held.Add(&r.Resources, -1)
			}
		}

		if held.milli(l.Limit) > l.value*1000 {
			if l.scope.includes(run) {
				return true
			}
			filled = true
		}
	}
	return !filled
}

// IsInOwnReservation reports whether all GPUs of an active run belong to active reservations of its user or workspace.
func IsInOwnReservation(in memdb.Reader, run *model.Run, now time.Time) bool {
	return len(run.Devices) > 0 && isExemptFromLimits(in, run, run.Devices, now)
}

// isOvertaking reports whether an active run must make room for a run that still waits.
func isOvertaking(in memdb.Reader, run *model.Run) bool {
	return !run.OvertookAt.IsZero() && hasBoundRun(in, func(waiting *model.Run) bool {
		return run.HasOvertaken(waiting) && (model.Code(waiting.Reason) == model.CodeConcurrency || run.Warnings.Of(model.ReasonGPUsReclaimed) != nil ||
			isWithinReach(in, run, NodeRuleOf(in, waiting.Workspace, &waiting.Resources)))
	})
}
