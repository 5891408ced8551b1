package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A volume is on the disk of one node, so the next run of its instance normally waits for this node. Failover is the
// exception: if the node is out of use, the automatic restart of a job leaves the volume behind, and starts elsewhere
// with a new volume. The volume is replaced only when the run is placed on another node, so a job that finds no other
// node keeps it.

// whyVolumeIsLeft says why a pending run doesn't wait for the node of its volume, as the end of a sentence about the
// node; empty: the run waits.
func whyVolumeIsLeft(in memdb.Reader, run *model.Run) string {
	if !isPendingJobRestart(run) && (!isPendingJobRerun(run) || !awaitsLostNode(in, run)) {
		return ""
	}

	v := replaceableVolume(in, run)
	if v == nil {
		return ""
	}

	node := nodes.Get(in, "id", v.Node)
	due := failoverDueAt(in, run)
	isTimeOver := !due.IsZero() && !isFailoverAhead(run, due)
	switch {
	case node == nil:
		return "was removed from the cluster"
	// Fenced means that an operator has confirmed that no run is left on the host.
	case !node.FencedAt.IsZero():
		return "is fenced"
	case !FailsOver(in, run), awaitsNextMove(in, run, v):
		return ""
	case v.IsLost():
		return "lost the volume"
	case node.Draining || node.Cordoned:
		return "isn't accepting new runs"
	case !mayRunOn(in, run, node):
		return NodeRuleOf(in, run.Workspace, &run.Resources).Describe(fit.SettingsOf(node))
	case isTimeOver && node.Reachable:
		return "isn't ready"
	case isTimeOver:
		return "is unreachable"
	case lacksWorkingGPUs(in, run, node):
		return "doesn't have enough healthy GPUs"
	}
	return ""
}

// movesBeforeFailover is how often the move of a job's volume may fail before the job goes on without its files.
const movesBeforeFailover = 3

// awaitsNextMove reports whether a pending run follows a failed move of its volume, which may still succeed.
func awaitsNextMove(in memdb.Reader, run *model.Run, v *model.Volume) bool {
	previous := runs.Get(in, "id", run.Replaces)
	return previous != nil && previous.Reason == model.ReasonMoveFailed && v.MoveFailure != nil && v.MoveFailure.Count < movesBeforeFailover &&
		whySourceIsUnusable(in, v) == "" && hasMoveTarget(in, v)
}

// isPendingJobRestart reports whether a run of a job is pending, and was created by the restart policy. CountedForMonth
// shows that: a restart has it set from the beginning, so that it doesn't count against the monthly limit on runs. No
// other pending run has it set.
func isPendingJobRestart(run *model.Run) bool {
	return run.Kind == model.KindJob && run.Phase == model.PhasePending && run.CountedForMonth
}

// isPendingJobRerun is isPendingJobRestart, and also true if a person has started the job again, or has started a gang.
func isPendingJobRerun(run *model.Run) bool {
	return isPendingJobRestart(run) || run.Kind == model.KindJob && run.Phase == model.PhasePending && (run.Replaces != "" || run.Group != "")
}

// replaceableVolume returns the volume of a run if the instance is a job and the volume was created for this job; nil:
// the run has no volume, or the volume may have a person's work.
func replaceableVolume(in memdb.Reader, run *model.Run) *model.Volume {
	if v := instanceVolume(in, run); v != nil && v.Job != "" {
		return v
	}
	return nil
}

// FailsOver reports whether the restart of an active run leaves the volume behind if the node is drained or lacks
// working GPUs.
func FailsOver(in memdb.Reader, run *model.Run) bool {
	return replaceableVolume(in, run) != nil && instances.Get(in, "id", run.Instance).HasFailover()
}

// failoverDueAt returns when the node with the volume of a run has been unreachable, or not ready, for the failover time
// (Instance.FailoverAfter); zero: the node works, or the run doesn't fail over.
func failoverDueAt(in memdb.Reader, run *model.Run) time.Time {
	if !FailsOver(in, run) {
		return time.Time{}
	}
	inst := instances.Get(in, "id", run.Instance)
	node := nodes.Get(in, "id", instanceVolume(in, run).Node)
	if node == nil || node.Reachable && node.Ready {
		return time.Time{}
	}
	return node.Since.Add(time.Duration(inst.FailoverAfter) * time.Second)
}

// isFailoverAhead reports whether the state has yet to record that the time "due" has passed (see tickFailover).
func isFailoverAhead(run *model.Run, due time.Time) bool {
	return due.After(run.Times.Created) && due.After(run.FailoverCheckedAt)
}

// nextFailover returns the pending run with the earliest end of a failover time, and the time of this end; nil: no such run.
func nextFailover(in memdb.Reader) (next *model.Run, at time.Time) {
	for run := range runs.Scan(in, "restarting") {
		if due := failoverDueAt(in, run); isPendingJobRestart(run) && isFailoverAhead(run, due) && (next == nil || due.Before(at)) {
			next = run
			at = due
		}
	}
	return next, at
}

// tickFailover records in a pending run that its failover time has passed. The write wakes the scheduler.
func (t runRules) tickFailover(run *model.Run) {
	n := *run
	n.FailoverCheckedAt = t.at
	t.put(&n)
}

// lacksWorkingGPUs reports whether a GPU of the previous run is broken or drained, and the other GPUs of the node are
// too few for the run and for the ranks of its gang with volumes on the node. The result is false if the previous run
// was lost, as in a reboot: then missing GPUs may still appear.
func lacksWorkingGPUs(in memdb.Reader, run *model.Run, node *model.Node) bool {
	previous := runs.Get(in, "id", run.Replaces)
	if previous == nil || previous.Phase == model.PhaseLost || blamedGPUOf(in, previous) == nil && drainedGPUOf(in, previous) == nil {
		return false
	}

	ranks := memdb.Count(slices.Values(gangRanks(in, instances.Get(in, "id", run.Instance))), func(m *model.Instance) bool {
		v := volumes.Get(in, "id", m.Volume)
		return v != nil && v.Node == node.ID
	})

	working := memdb.Count(devices.Scan(in, "node", node.ID), func(d *gpu.Device) bool {
		return d.Problem().Severity == "" && !d.IsDrained() && fit.CheckHardware(&d.Info, &run.Resources) == 0
	})
	return int64(working)*gpu.MilliPerDevice < int64(ranks)*run.Resources.GPUMilli()
}

// MayFollowGang reports whether a pending rank of a gang may leave its volume behind because another rank does.
// Otherwise the gang would wait for the nodes of the surviving ranks, which other runs may have taken.
func MayFollowGang(in memdb.Reader, run *model.Run) bool {
	v := replaceableVolume(in, run)
	if run.Group == "" || !isPendingJobRestart(run) || v == nil || awaitsNextMove(in, run, v) || isReleasing(in, runs.Get(in, "id", run.Replaces)) {
		return false
	}

	return slices.ContainsFunc(gangRanks(in, instances.Get(in, "id", run.Instance)), func(m *model.Instance) bool {
		other := *runs.Get(in, "id", m.Run)
		if awaitsVolume(in, &other) {
			// This entry has placed the rank already. Judge it as it was before, because a move for lack of room doesn't count.
			other.Phase = model.PhasePending
		}
		return other.ReplacedVolume != "" || whyVolumeIsLeft(in, &other) != ""
	})
}

// isReleasing reports whether the GPUs of an ended run will soon be free: a node confirms the release, or reports a GPU
// as stuck, only some time after the end of the run. run may be nil.
func isReleasing(in memdb.Reader, run *model.Run) bool {
	return run != nil && slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool {
		d := devices.Get(in, "id", a.UUID)
		return d != nil && slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool { return h.Run == run.ID && !h.Stuck })
	})
}
