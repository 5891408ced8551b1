package agent

import (
	"berth/agent/containerspec"
	"berth/model"
)

// hasDisplacedContainer reports whether the container predates a restore of the cluster, which has since placed the
// same run again. That's a conflict, because a run can't have two containers. Every restore increments the cluster's
// incarnation.
func (in *input) hasDisplacedContainer() bool {
	if in.assignment == nil || in.container == nil {
		return false
	}
	placement, err := containerspec.ParseLabels(in.container)
	return err == nil && placement.Epoch.Incarnation < in.assignment.Epoch.Incarnation
}

// stepDisplaced fails the run but leaves its old container alone, for an operator to decide on. Once the cluster has
// recorded the failure, the container becomes an orphan, which is a container without an assignment.
func stepDisplaced(in input) action {
	p := &in.progress
	a := in.assignment
	switch {
	case !a.Phase.IsTerminal() && !p.endSent:
		const message = "this run's old container (from before the cluster restore) is still on the node. For details: berth admin node orphans"
		return action{do: doReportEnd, end: newEndReport(a, model.PhaseFailed, reasonDisplaced, message)}
	case a.Phase.IsTerminal() && a.Unreleased && !p.release.done:
		return action{do: doReleaseUnstarted}
	}
	return action{do: doNothing}
}

// releaseUnstarted releases the devices of the run's new placement. No container was ever started on them, so unlike
// releaseDevices, it doesn't check them for leftover processes.
func (r *runner) releaseUnstarted(in input) {
	r.progress.release.done = true
	r.agent.reports.Add(model.Report{Released: releasesOf(r.run, in.assignment.Epoch, in.assignment.Devices)})
}
