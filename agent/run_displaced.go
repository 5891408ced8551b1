package agent

import (
	"berth/agent/containerspec"
	"berth/model"
)

// A cluster that was restored from a backup may assign a run to this node again, even though the run already has a
// container here from before the restore. That container is called displaced. It's a conflict, because a run can't have
// two containers.

// hasDisplacedContainer reports whether the run's container is displaced. It compares incarnations, which count the
// cluster's restores: the one in the container's labels, and the one in the run's current assignment.
func (in *input) hasDisplacedContainer() bool {
	if in.assignment == nil || in.container == nil {
		return false
	}
	placement, err := containerspec.ParseLabels(in.container)
	return err == nil && placement.Epoch.Incarnation < in.assignment.Epoch.Incarnation
}

// stepDisplaced returns the next action for a run with a displaced container. It fails the run but leaves the container
// alone, for an operator to decide on. Once the cluster has recorded the failure, the container becomes an orphan,
// which is a container without an assignment.
func stepDisplaced(in input) action {
	p := &in.progress
	a := in.assignment
	switch {
	case !a.Phase.IsTerminal() && !p.endSent: // the failure hasn't been reported yet
		const message = "this run's old container (from before the cluster restore) is still on the node. For details: berth admin node orphans"
		return action{do: doReportEnd, end: newEndReport(a, model.PhaseFailed, reasonDisplaced, message)}
	case a.Phase.IsTerminal() && a.Unreleased && !p.release.done: // the cluster is waiting for the GPUs to be released
		return action{do: doReleaseUnstarted}
	}
	return action{do: doNothing}
}

// releaseUnstarted releases the devices in the run's new assignment. No container was ever started for that assignment,
// so unlike releaseDevices, releaseUnstarted doesn't check the devices for leftover processes.
func (r *runner) releaseUnstarted(in input) {
	r.progress.release.done = true
	r.agent.reports.Add(model.Report{Released: releasesOf(r.run, in.assignment.Epoch, in.assignment.Devices)})
}
