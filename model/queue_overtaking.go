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
	switch {
	case r.IsOfSameJob(waiting) || r.OvertookAt.IsZero() || r.Priority > waiting.Priority || !r.isStoppableBy(waiting.Workspace):
		return false
	case waiting.Priority > max(0, r.Priority):
		return !r.Times.Assigned.Before(waiting.Since)
	}
	return !waiting.OverdueSince.IsZero() && !r.OvertookAt.Before(waiting.OverdueSince)
}

// IsOfSameJob reports whether r and other are the same run, or ranks of the same gang.
func (r *Run) IsOfSameJob(other *Run) bool {
	return r.ID == other.ID || r.Group != "" && r.Group == other.Group
}

// IsOwnSweepOf reports whether r is an active array task and waiting is an interactive run of the same user. Such a
// task can be preempted when a limit holds back the interactive run.
func (r *Run) IsOwnSweepOf(waiting *Run) bool {
	return waiting.Kind == KindInteractive && r.Array != "" && r.User == waiting.User && r.isStoppableBy(waiting.Workspace)
}

// isStoppableBy reports whether r is active, isn't already being stopped, and isn't protected from the given workspace
// by a guarantee.
func (r *Run) isStoppableBy(workspace string) bool {
	return r.Phase.IsActive() && r.Desired == RunDesiredRunning && (!r.Guaranteed || r.Workspace == workspace)
}

// IsPreempting reports whether r is pending and waiting for the runs that it has preempted to stop.
func (r *Run) IsPreempting() bool {
	return r.Phase == PhasePending && r.Reason == ReasonWaitingForBorrowedGPUs
}
