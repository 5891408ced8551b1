package model

import "time"

// Small runs pass a large waiting run, so that no GPU is idle. This has a bound: a run that has waited for OverdueAfter
// becomes overdue, and the runs that pass it from then on only borrow their GPUs. They are warned and stopped as soon as
// that lets the overdue run start, like the runs on borrowed GPUs of a guarantee. docs/internals/scheduling.md has the rule.

// OverdueAfter is the wait after which a run becomes overdue. It is also the pause between two overdue runs of a user.
const OverdueAfter = 24 * time.Hour

// HasOvertaken reports whether an active run must make room for a waiting run that it has passed. Only an admin grants a
// priority above 0, so such a run needn't be overdue against lower priorities.
func (r *Run) HasOvertaken(waiting *Run) bool {
	switch {
	case r.IsOfSameJob(waiting) || r.OvertookAt.IsZero() || r.Priority > waiting.Priority || !r.isStoppableBy(waiting.Workspace):
		return false
	case waiting.Priority > max(0, r.Priority):
		return !r.Times.Assigned.Before(waiting.Since)
	}
	return !waiting.OverdueSince.IsZero() && !r.OvertookAt.Before(waiting.OverdueSince)
}

// IsOfSameJob reports whether two runs are the same run, or members of the same gang.
func (r *Run) IsOfSameJob(other *Run) bool {
	return r.ID == other.ID || r.Group != "" && r.Group == other.Group
}

// IsOwnSweepOf reports whether an active run is a task of an array of the user who waits for an interactive run. Such a
// member makes room under a limit.
func (r *Run) IsOwnSweepOf(waiting *Run) bool {
	return waiting.Kind == KindInteractive && r.Array != "" && r.User == waiting.User && r.isStoppableBy(waiting.Workspace)
}

// isStoppableBy reports whether the run is active, isn't being stopped, and has no guarantee against a workspace.
func (r *Run) isStoppableBy(workspace string) bool {
	return r.Phase.IsActive() && r.Desired == RunDesiredRunning && (!r.Guaranteed || r.Workspace == workspace)
}

// IsPreempting reports whether a pending run waits for runs that are warned or stopped to make room for it.
func (r *Run) IsPreempting() bool {
	return r.Phase == PhasePending && r.Reason == ReasonWaitingForBorrowedGPUs
}
