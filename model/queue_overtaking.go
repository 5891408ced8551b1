package model

import "time"

// Small runs are allowed to overtake (start ahead of) a large queued run so that GPUs don't sit idle, but not forever.
// A run that has waited for OverdueAfter becomes overdue. Runs that overtake an overdue run only borrow their GPUs:
// they're warned and stopped as soon as that would let the overdue run start. The full rule is in
// docs/internals/scheduling.md.

// OverdueAfter is how long a run waits before it becomes overdue. Each user can have at most one run become overdue
// in this period.
const OverdueAfter = 24 * time.Hour

// HasOvertaken reports whether r is an active run that started ahead of the queued run waiting, and must now yield
// to that run.
func (r *Run) HasOvertaken(waiting *Run) bool {
	if r.IsInSameJob(waiting) || r.OvertookAt.IsZero() {
		return false
	}
	if r.Priority > waiting.Priority || !r.isStoppableBy(waiting.Workspace) {
		return false
	}

	// Only an admin can grant a priority above 0, so a run with such a priority doesn't have to be overdue. It can
	// preempt any lower-priority run that was placed while it waited.
	if waiting.Priority > 0 && waiting.Priority > r.Priority {
		return !r.Times.Assigned.Before(waiting.Since)
	}

	// Otherwise, r yields only if the waiting run was already overdue when r overtook it.
	return !waiting.OverdueSince.IsZero() && !r.OvertookAt.Before(waiting.OverdueSince)
}

// IsInSameJob reports whether r and other are the same run, or belong to the same gang (runs that start together).
func (r *Run) IsInSameJob(other *Run) bool {
	return r.ID == other.ID || (r.Group != "" && r.Group == other.Group)
}

// IsOwnArrayTaskOf reports whether r is an active array task and waiting is an interactive run of the same user. Such a
// task can be preempted when a limit holds back the interactive run.
func (r *Run) IsOwnArrayTaskOf(waiting *Run) bool {
	ownTask := r.Array != "" && r.User == waiting.User
	return waiting.Kind == KindInteractive && ownTask && r.isStoppableBy(waiting.Workspace)
}

// isStoppableBy reports whether a run in the given workspace could preempt r at all. r must be active and not already
// stopping. If r is within its own workspace's GPU guarantee, other workspaces can't preempt it.
func (r *Run) isStoppableBy(workspace string) bool {
	protected := r.Guaranteed && r.Workspace != workspace
	return r.Phase.IsActive() && r.Desired == RunDesiredRunning && !protected
}

// IsPreempting reports whether r is pending and waiting for the runs that it has preempted to stop.
func (r *Run) IsPreempting() bool {
	return r.Phase == PhasePending && r.Reason == ReasonWaitingForBorrowedGPUs
}
