package state

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// The cluster can't know whether a run on an unreachable node is alive, and never guesses. But the owner may give the run
// up ("abandon" it). The run then counts toward no limit on runs or GPUs. Its GPUs, its volume and its reserved money
// stay blocked until the node is back and has ended the container.

// How long the cluster waits for an unreachable node.
const (
	abandonAfter    = 10 * time.Minute // to stop a run at a user's request
	rescheduleAfter = time.Minute      // to start a run; long enough to ride out a flapping link
)

// abandonActive gives up the active run of an instance that leaves its volume. It fails if the run's node is reachable.
func (t runRules) abandonActive(inst *model.Instance) error {
	run := t.latestRun(inst)
	if run == nil || !run.Phase.IsActive() {
		return nil
	}
	if nodes.Get(t, "id", run.Node).Reachable {
		return model.Errorf(model.CodeConflict, "instance %s is still using its volume", inst.Name).
			Advise("Stop it first: `berth stop %s`", inst.Name)
	}
	t.abandon(run)
	return nil
}

func (t runRules) abandon(run *model.Run) {
	t.end(run, model.PhaseLost, model.ReasonAbandoned,
		"abandoned because node "+nodeName(t, run.Node)+" is unreachable; the container will be stopped when the node is back")
}

// OfflineRuns returns the runs that may still have a process on an unreachable node, including abandoned ones.
func (v View) OfflineRuns(now time.Time) (all []*model.Run) {
	for node := range memdb.Filter(nodes.Scan(v, "unreachable"), isOffline) {
		all = slices.AppendSeq(all, memdb.Filter(v.NodeRuns(node.ID), func(r *model.Run) bool { return r.Phase.IsActive() }))
		for m := range billing.Unsettled.Scan(v, "id", node.ID) {
			all = append(all, v.Run(m.Run))
		}
	}
	return slices.DeleteFunc(all, func(r *model.Run) bool { return hasNeverStarted(v, r) || v.isPastOfflineDeadline(r, now) })
}

func (v View) isPastOfflineDeadline(run *model.Run, now time.Time) bool {
	deadline := v.OfflineDeadline(run)
	return !deadline.IsZero() && now.After(deadline)
}

// isStoppingOnRequest reports whether a user has stopped, restarted or deleted the instance of an active run.
func isStoppingOnRequest(run *model.Run) bool {
	return run.Phase.IsActive() && run.Node != "" && (run.StoppedBy != "" || run.StopReason == reasonDeleted)
}

// isPreparing reports whether a run has been placed, and has yet to reach the phase starting.
func isPreparing(run *model.Run) bool {
	return isActiveAndNotStopping(run) && run.Node != "" && !hasStarted(run)
}

// canReschedule reports whether a run can leave its node without leaving a process or files behind.
func canReschedule(in memdb.Reader, run *model.Run) bool {
	return isPreparing(run) && hasNeverStarted(in, run) && (run.Volume == "" || unusedVolume(in, run) != nil)
}

// nextAbandonment returns the next run on an unreachable node that a Tick gives up, and when; nil: none.
func nextAbandonment(in memdb.Reader) (next *model.Run, at time.Time) {
	for node := range nodes.Scan(in, "unreachable") {
		for run := range runs.Scan(in, "node", node.ID) {
			due := node.Since.Add(abandonAfter)
			if canReschedule(in, run) {
				due = node.Since.Add(rescheduleAfter)
			} else if !isStoppingOnRequest(run) {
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

func (t runRules) tickAbandonment(run *model.Run) {
	if !canReschedule(t, run) {
		t.abandon(run)
		return
	}
	t.end(run, model.PhaseStopped, model.ReasonNodeUnreachable, "node "+nodeName(t, run.Node)+" is unreachable")
}

// setAside detaches the volume of an instance and keeps it, whatever the storage policy says: the volume may have files
// that the instance lacks from now on. It returns in words what will happen to the volume. The caller writes inst.
func (t volumeRules) setAside(inst *model.Instance) (fate string) {
	n := *volumes.Get(t, "id", inst.Volume)
	node := nodes.Get(t, "id", n.Node)
	inst.Volume = ""
	n.Detached = true
	n.Job = ""
	byDefault, _ := model.PurgeTime(model.DefaultStoragePolicy, t.at)
	if byPolicy, _ := model.PurgeTime(n.Policy, t.at); n.Policy != "retain" && byPolicy.Before(byDefault) {
		n.Policy = model.DefaultStoragePolicy
	}

	if n.AwaitsNode = node != nil && !node.Reachable; n.AwaitsNode {
		t.put(&n)
		fate = "will be kept at least until node " + node.Name + " is back"
	} else {
		fate = t.setPurgeTime(&n)
	}

	t.addDetachedEvent(&n, fate)
	return fate
}

// offerReturned tells the owners of the volumes that were set aside while their node was unreachable. The time until the
// deletion of these volumes begins now.
func (t volumeRules) offerReturned(node *model.Node) {
	for v := range volumes.Scan(t, "lasting") {
		if v.Node == node.ID && v.AwaitsNode && !v.Purging {
			n := *v
			n.AwaitsNode = false
			fate := t.setPurgeTime(&n)
			t.addEventOf("volume.returned", &n, "", fmt.Sprintf("node %s is back; the old volume of %s may have newer files. It %s. "+
				"To open it: berth up NAME --volume %s", node.Name, n.Name, fate, n.ID))
		}
	}
}
