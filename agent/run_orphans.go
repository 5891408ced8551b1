package agent

import (
	"maps"
	"slices"

	"berth/agent/containerspec"
	"berth/model"
	"berth/runtime"
)

// An orphan is a container that the cluster hasn't assigned to this node. It may hold somebody's work, so when in doubt
// the agent quarantines it, which means reporting it to the cluster and leaving it running. A running orphan is only
// killed if an operator asks for that, or if the leader confirms that its run is over.
//
// A container's labels record its placement: the cluster and the Raft log position (Epoch) at which the run was put on
// this node. A position includes the cluster's incarnation, a counter that goes up with every restore from a backup.

// stepOrphan returns the next action for an orphan.
func stepOrphan(in input) action {
	// An operator's request can only refer to a container that's already in quarantine.
	quarantined := in.progress.orphanReason != ""
	if in.killOrphan && quarantined {
		return stepStop(in)
	}

	placement, err := containerspec.ParseLabels(in.container)
	if err != nil {
		return in.quarantineOrphan("not_ours")
	}
	if placement.Cluster != in.clusterID {
		return in.quarantineOrphan("other_cluster")
	}

	// Ask the leader whether the run is over. The go-ahead request, which normally asks for permission to start, also
	// answers that. Ignore an answer from a log position before the placement, since that leader can't know the run
	// yet.
	answer := in.progress.goAhead
	if answer == nil || answer.Cluster != in.clusterID || answer.At.Less(placement.Epoch) {
		return action{do: doAskGoAhead}
	}

	restoredSincePlacement := placement.Epoch.Incarnation < answer.At.Incarnation
	if restoredSincePlacement {
		// An exited container has no work to preserve, and keeping it would tie up its GPUs and its volume.
		if in.container.State == runtime.StateExited {
			return stepStop(in)
		}
		return in.quarantineOrphan("earlier_incarnation")
	}

	if !answer.Known {
		return in.quarantineOrphan("unknown_run")
	}
	if answer.Ended {
		return stepStop(in)
	}
	return action{do: doAskGoAhead} // the run is still active, so keep asking until it's assigned or over
}

// quarantineOrphan returns the action that quarantines the container, unless it's already quarantined for that reason.
func (in *input) quarantineOrphan(reason string) action {
	if in.progress.orphanReason == reason {
		return action{do: doNothing}
	}
	return action{do: doQuarantine, reason: reason}
}

// setOrphan adds a container to the list of quarantined orphans, or removes it if orphan is nil, and reports the new
// list.
func (a *Agent) setOrphan(container string, orphan *model.Orphan) {
	// Hold the lock while reporting, so that reports are queued in the same order as the changes.
	a.mu.Lock()
	defer a.mu.Unlock()

	_, wasOrphan := a.orphans[container]
	if orphan == nil {
		delete(a.orphans, container)
	} else {
		a.orphans[container] = *orphan
	}
	if wasOrphan || orphan != nil {
		a.reportOrphans()
	}
}

// reportOrphans reports the full list of quarantined orphans. The caller must hold a.mu.
func (a *Agent) reportOrphans() {
	list := make([]model.Orphan, 0, len(a.orphans))
	for _, id := range slices.Sorted(maps.Keys(a.orphans)) {
		list = append(list, a.orphans[id])
	}
	a.view.orphansReported = true
	a.reports.Add(model.Report{Orphans: &list})
}

// quarantine reports the runner's container to the cluster as an orphan, and leaves it running until an operator
// decides what to do. It returns an error only if the checkpoint can't be written.
func (r *runner) quarantine(reason string) error {
	r.progress.orphanReason = reason
	placement, _ := containerspec.ParseLabels(r.container) // even after an error, the valid labels are filled in
	r.agent.cfg.Log.Warn("found orphaned container; it will keep running until an admin stops it",
		"container", r.run, "reason", reason, "cluster", placement.Cluster)

	orphan := model.Orphan{
		Container: r.run,
		Cluster:   placement.Cluster,
		Epoch:     placement.Epoch,
		Devices:   containerspec.UUIDs(placement.Devices),
		Reason:    reason,
		Instance:  placement.Instance,
		Volume:    placement.Volume,
	}
	if len(placement.Devices) > 0 {
		orphan.Milli = placement.Devices[0].Milli // its share of each GPU, in thousandths
	}

	// Record the start time, so that the run is billed correctly if the cluster assigns it to this node later.
	if r.container.State == runtime.StateRunning {
		if err := r.recordStart(r.container.StartedAt); err != nil {
			return err
		}
		orphan.Started = model.BootTimestamp{BootID: r.agent.cfg.BootID, BoottimeMS: r.progress.lifecycle.StartedMS}
	}

	r.agent.setOrphan(r.run, &orphan)
	return nil
}

// reportFirstOrphans sends the agent's first list of orphans, as soon as every container is either assigned or
// quarantined. It sends even an empty list. Otherwise a restored cluster might remember orphans that are gone, and
// never schedule anything on their GPUs. The caller must hold a.mu.
func (a *Agent) reportFirstOrphans() {
	if a.view.orphansReported {
		return
	}
	for id := range a.containers {
		_, quarantined := a.orphans[id]
		if !quarantined && a.view.assignments[id] == nil {
			return
		}
	}
	a.reportOrphans()
}
