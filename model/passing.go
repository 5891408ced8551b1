package model

import "time"

// Small runs pass a large waiting run, so that no GPU is idle. This has a bound: a run that has waited for OverdueAfter
// becomes overdue, and the runs that pass it from then on only borrow their GPUs. They are warned and stopped as soon as
// that lets the overdue run start, like the runs on lent GPUs of a guarantee. docs/scheduling.md has the rule.

// OverdueAfter is the wait after which a run becomes overdue. It is also the pause between two overdue runs of a user.
const OverdueAfter = 24 * time.Hour

// BoundSince returns the time from which runs with a priority only borrow their GPUs if they pass this waiting run; zero:
// they keep their GPUs. Only an admin grants a priority above 0, so it has effect at once.
func (r *Run) BoundSince(priority int) time.Time {
	switch {
	case r.Priority > max(0, priority):
		return r.Since
	case r.Priority < priority:
		return time.Time{}
	}
	return r.OverdueSince
}

// HasPassed reports whether an active run must make room for a waiting run that it has passed.
func (r *Run) HasPassed(waiting *Run) bool {
	since, isSameJob := waiting.BoundSince(r.Priority), r.ID == waiting.ID || r.Group != "" && r.Group == waiting.Group
	return !isSameJob && !since.IsZero() && !r.PassedAt.IsZero() && !r.PassedAt.Before(since) && r.isStoppableBy(waiting.Workspace)
}

// IsOwnSweepOf reports whether an active run is a member of an array of the user who waits for an interactive run. Such a
// member makes room under a limit.
func (r *Run) IsOwnSweepOf(waiting *Run) bool {
	return waiting.Kind == KindInteractive && r.Array != "" && r.User == waiting.User && r.isStoppableBy(waiting.Workspace)
}

// YieldsTo reports whether a waiting run may stop an active run without a guarantee of its workspace.
func (r *Run) YieldsTo(waiting *Run) bool {
	return r.HasPassed(waiting) || r.IsOwnSweepOf(waiting) || r.IsPreemptibleBy(waiting.Workspace, waiting.Priority)
}

// isStoppableBy reports whether the run is active, isn't being stopped, and has no guarantee against a workspace.
func (r *Run) isStoppableBy(workspace string) bool {
	return r.Phase.IsActive() && r.Desired == RunDesiredRunning && (!r.Guaranteed || r.Workspace == workspace)
}

// IsReclaiming reports whether a pending run waits for runs that are warned or stopped to make room for it.
func (r *Run) IsReclaiming() bool {
	return r.Phase == PhasePending && r.Reason == ReasonWaitingForLentGPUs
}
