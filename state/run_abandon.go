package state

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// The cluster can't know whether a run on an unreachable node is still alive, and it never guesses. The owner can
// abandon the run, though. An abandoned run no longer counts toward limits on runs or GPUs, but its GPUs, volume and
// reserved budget stay tied up until the node comes back and stops the container.

const (
	// abandonAfter is how long a node must be unreachable before a run that a user has asked to stop is abandoned.
	abandonAfter = 10 * time.Minute

	// rescheduleAfter is how long a node must be unreachable before a run that hasn't started yet is rescheduled.
	// It is long enough to ride out a flapping link.
	rescheduleAfter = time.Minute
)

// abandonActive abandons the active run, if any, of an instance that is giving up its volume. It fails if the run's
// node is reachable.
func (t runRules) abandonActive(inst *model.Instance) error {
	run := t.latestRun(inst)
	if run == nil || !run.Phase.IsActive() {
		return nil
	}
	if nodes.Get(t, "id", run.Node).Reachable {
		return model.Errorf(model.CodeConflict, "%s is still using its volume", inst.KindAndName()).
			Advise("Stop it first: `berth stop %s`", inst.Name)
	}
	t.abandon(run)
	return nil
}

func (t runRules) abandon(run *model.Run) {
	why := "abandoned because node " + nodeName(t, run.Node) +
		" is unreachable; the container will be stopped when the node is back"
	t.end(run, model.PhaseLost, model.ReasonAbandoned, why)
}

// OfflineRuns returns the runs that may still have a process on an unreachable node, including abandoned ones.
func (v View) OfflineRuns(now time.Time) (offline []*model.Run) {
	for node := range memdb.Filter(nodes.Scan(v, "unreachable"), isOffline) {
		for run := range v.NodeRuns(node.ID) {
			if run.Phase.IsActive() {
				offline = append(offline, run)
			}
		}
		// Runs that the cluster has given up on stay "unsettled" until their node reports how long they really ran.
		for m := range billing.Unsettled.Scan(v, "id", node.ID) {
			offline = append(offline, v.Run(m.Run))
		}
	}

	return slices.DeleteFunc(offline, func(run *model.Run) bool {
		return hasNeverStarted(v, run) || v.isPastOfflineDeadline(run, now)
	})
}

// isPastOfflineDeadline reports whether the run's node must have stopped it by now, even without contact with the
// cluster.
func (v View) isPastOfflineDeadline(run *model.Run, now time.Time) bool {
	deadline := v.OfflineDeadline(run)
	return !deadline.IsZero() && now.After(deadline)
}

// isStoppingOnRequest reports whether a user has stopped, restarted or deleted the instance of an active run.
func isStoppingOnRequest(run *model.Run) bool {
	return run.Phase.IsActive() && run.Node != "" && (run.StoppedBy != "" || run.StopReason == reasonDeleted)
}

// isPreparing reports whether a run has been placed but hasn't reached the starting phase yet.
func isPreparing(run *model.Run) bool {
	return isActiveAndNotStopping(run) && run.Node != "" && !hasStarted(run)
}

// canReschedule reports whether a run can leave its node without leaving a process or files behind.
func canReschedule(in memdb.Reader, run *model.Run) bool {
	return isPreparing(run) && hasNeverStarted(in, run) && (run.Volume == "" || unusedVolume(in, run) != nil)
}

// nextAbandonment returns the next run on an unreachable node that Tick will abandon or reschedule, and when. The run
// is nil if there is none.
func nextAbandonment(in memdb.Reader) (next *model.Run, at time.Time) {
	for node := range nodes.Scan(in, "unreachable") {
		for run := range runs.Scan(in, "node", node.ID) {
			var due time.Time
			switch {
			case canReschedule(in, run):
				due = node.Since.Add(rescheduleAfter)
			case isStoppingOnRequest(run):
				due = node.Since.Add(abandonAfter)
			default:
				continue
			}

			if next == nil || due.Before(at) {
				next = run
				at = due
			}
		}
	}
	return next, at
}

// tickAbandonment finishes the run that nextAbandonment found, once it is due. A run that can be rescheduled is only
// marked as stopped here, and its instance then starts a new run.
func (t runRules) tickAbandonment(run *model.Run) {
	if !canReschedule(t, run) {
		t.abandon(run)
		return
	}
	t.end(run, model.PhaseStopped, model.ReasonNodeUnreachable, "node "+nodeName(t, run.Node)+" is unreachable")
}

// setAside detaches inst's volume and keeps it regardless of its storage policy, because the instance goes on without
// the volume, which may hold the only copy of some files. It returns a phrase that says what will happen to the volume.
// The caller must store inst.
func (t volumeRules) setAside(inst *model.Instance) (fate string) {
	volume := *volumes.Get(t, "id", inst.Volume)
	node := nodes.Get(t, "id", volume.Node)
	inst.Volume = ""
	volume.Detached = true
	volume.Job = "" // no longer expires with a job

	// Keep the volume at least as long as the default policy would, so that its owner can recover the files.
	purgeByDefault, _ := model.PurgeTime(model.DefaultStoragePolicy, t.at)
	purgeByPolicy, _ := model.PurgeTime(volume.Policy, t.at)
	keptForever := volume.Policy == "retain"
	if !keptForever && purgeByPolicy.Before(purgeByDefault) {
		volume.Policy = model.DefaultStoragePolicy
	}

	// The owner can't get at the files while the node is unreachable, so the retention period doesn't start yet.
	volume.AwaitsNode = node != nil && !node.Reachable
	if volume.AwaitsNode {
		t.put(&volume)
		fate = "will be kept at least until node " + node.Name + " is back"
	} else {
		fate = t.setPurgeTime(&volume)
	}

	t.addDetachedEvent(&volume, fate)
	return fate
}

// announceReturned notifies the owners of the volumes that were set aside while node was unreachable. Those volumes are
// kept until someone deletes them. Without Cluster.KeepsWork, their retention period starts instead.
func (t volumeRules) announceReturned(node *model.Node) {
	// The "lasting" index holds the volumes that don't expire with a job, which includes all that were set aside.
	for v := range volumes.Scan(t, "lasting") {
		if v.Node != node.ID || !v.AwaitsNode || v.Purging {
			continue
		}

		returned := *v
		returned.AwaitsNode = false
		if t.cluster().KeepsWork {
			// This is the only copy of what was written after the last backup, and nobody has asked to delete it.
			returned.Policy = "retain"
		}

		fate := t.setPurgeTime(&returned)
		text := fmt.Sprintf("node %s is back; the old volume of %s may have newer files. It %s. "+
			"To open it: berth up NAME --volume %s", node.Name, returned.Name, fate, returned.ID)
		t.addEventOf("volume.returned", &returned, "", text)
	}
}
