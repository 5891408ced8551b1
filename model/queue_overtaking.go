package model

import "time"

// Small runs are allowed to overtake a large queued run so that GPUs don't sit idle, but not forever. A run that has
// waited for OverdueAfter becomes overdue, and runs that overtake it after that only borrow their GPUs. They're warned
// and stopped as soon as doing so lets the overdue run start, just like runs that borrow a workspace's guaranteed
// GPUs. The full rule is in docs/internals/scheduling.md.

// OverdueAfter is how long a run waits before it becomes overdue. It's also the minimum time between two overdue runs
// of the same user.
const OverdueAfter = 24 * time.Hour

// HasOvertaken reports whether r is an active run that overtook waiting and can now be preempted by it.
func (r *Run) HasOvertaken(waiting *Run) bool {
	if r.IsInSameJob(waiting) || r.OvertookAt.IsZero() {
		return false
	}
	if r.Priority > waiting.Priority || !r.isStoppableBy(waiting.Workspace) {
		return false
	}

	// Only an admin can grant a priority above 0, so such a run doesn't have to be overdue to preempt lower
	// priorities that were placed while it waited.
	if waiting.Priority > 0 && waiting.Priority > r.Priority {
		return !r.Times.Assigned.Before(waiting.Since)
	}
	return !waiting.OverdueSince.IsZero() && !r.OvertookAt.Before(waiting.OverdueSince)
}

// IsInSameJob reports whether r and other are the same run, or ranks of the same gang.
func (r *Run) IsInSameJob(other *Run) bool {
	return r.ID == other.ID || (r.Group != "" && r.Group == other.Group)
}

// IsOwnArrayTaskOf reports whether r is an active array task and waiting is an interactive run of the same user. Such a
// task can be preempted when a limit holds back the interactive run.
func (r *Run) IsOwnArrayTaskOf(waiting *Run) bool {
	ownTask := r.Array != "" && r.User == waiting.User
	return waiting.Kind == KindInteractive && ownTask && r.isStoppableBy(waiting.Workspace)
}

// isStoppableBy reports whether r is active, isn't already being stopped, and isn't protected from the given workspace
// by a guarantee.
func (r *Run) isStoppableBy(workspace string) bool {
	protected := r.Guaranteed && r.Workspace != workspace
	return r.Phase.IsActive() && r.Desired == RunDesiredRunning && !protected
}

// IsPreempting reports whether r is pending and waiting for the runs that it has preempted to stop.
func (r *Run) IsPreempting() bool {
	return r.Phase == PhasePending && r.Reason == ReasonWaitingForBorrowedGPUs
}
