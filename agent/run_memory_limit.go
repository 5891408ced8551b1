package agent

import (
	"time"

	"berth/internal/retry"
	"berth/model"
)

// overuse tracks how long a run has been over its GPU memory limit. A run may exceed the limit for a while before it's
// stopped. The cluster normally enforces that, but the node keeps its own count, so that it can warn and stop the run
// even when the cluster is unreachable.
type overuse struct {
	model.Overuse
	warning *model.Warning // nil while the run is within its limit
}

// CountOveruse implements devices.Runs. It records the latest check of a run's GPU memory, where a nil warning means
// that the run is within its limit, and returns the run's total time over the limit.
func (n nodeRuns) CountOveruse(run string, warning *model.Warning) (totalMS int64) {
	n.agent.mu.Lock()
	defer n.agent.mu.Unlock()

	r := n.agent.runners[run]
	if r == nil {
		return 0
	}
	wasOver := r.overuse.warning != nil
	if !wasOver && warning == nil {
		return 0
	}

	// If the run was over the limit at the previous check, Advance adds the time since then to its total.
	now := time.Now()
	r.overuse = overuse{Overuse: r.overuse.Advance(wasOver, now), warning: warning}
	if warning != nil {
		// Tell the user when the run will be stopped if it stays over the limit.
		warning.EndsAt = now.Add(r.overuse.Left()).UTC().Truncate(time.Second)
	}

	retry.Notify(r.wake)
	return r.overuse.TotalMS
}

// enforceOveruse warns a run that's over its GPU memory limit, and stops it once its time is up. The caller must hold
// Agent.mu.
func (r *runner) enforceOveruse(in *input) {
	warning := r.overuse.warning
	if warning == nil || in.assignment == nil || !in.isRunning() {
		return
	}

	// Add the node's own warning until the cluster sends one. Other goroutines share the assignment, so change a copy.
	warnings := model.Warnings(in.assignment.Warnings)
	if warnings.ForOveruse() == nil {
		in.assignment = new(*in.assignment)
		in.assignment.Warnings = warnings.With(*warning)
	}

	// If the time is up, stop the run by setting its final report. The input holds a copy of the runner's progress, so
	// set the report in both.
	if r.overuse.Left() == 0 && !in.mustStop() {
		r.progress.end = newEndReport(in.assignment, model.PhaseStopped, warning.Reason, warning.Message)
		in.progress.end = r.progress.end
	}
}
