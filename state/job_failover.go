package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A volume lives on one node's disk, so an instance's next run normally waits for that node. Failover is the exception.
// If the node is out of service, a job's automatic restart leaves the volume behind and starts elsewhere with a new
// one. The volume isn't replaced until the run is placed on another node, so a job that finds no other node keeps it.
// A service fails over in the same way, under the stricter conditions in instance_service_failover.go.
//
// In this file, a "restart" is a run that the restart policy created. A "rerun" is broader: it also covers a run that a
// user started again, and any run of a gang. A gang is a job with several ranks that run together, each with its own
// volume. A node is "fenced" once an operator has confirmed that it's off, and "lost" if its disk isn't expected back
// either.

// failoverReason returns why a pending run may leave its volume behind, as a phrase about the volume's node, such as
// "is fenced". It returns "" if the run must wait for that node.
func failoverReason(in memdb.Reader, run *model.Run) string {
	// A job that was started by hand only gives up its files if their node is lost.
	eligible := isPendingJobRestart(run) || (isPendingJobRerun(run) && awaitsLostNode(in, run))
	if !eligible && !isPendingServiceRun(run) {
		return ""
	}

	v := replaceableVolume(in, run)
	if v == nil {
		return ""
	}

	node := nodes.Get(in, "id", v.Node)
	due := failoverDueAt(in, run)
	timedOut := !due.IsZero() && !isFailoverAhead(run, due) // the node has been down for Instance.FailoverAfter

	// If the node was removed or fenced, the job moves on even without failover enabled.
	if node == nil {
		return "was removed from the cluster"
	}
	if !node.FencedAt.IsZero() {
		return "is fenced"
	}

	// A service only has a replaceable volume while its node is unreachable, so it's just a matter of time.
	if run.Spec.IsService() {
		if timedOut {
			return "is unreachable"
		}
		return ""
	}

	// The remaining problems may be temporary. A job gives up its files for them only if it has failover enabled, and
	// only once there's no hope of saving the files by moving the volume.
	if !FailsOver(in, run) || awaitsNextMove(in, run, v) {
		return ""
	}

	switch {
	case v.IsLost():
		return "lost the volume"
	case node.Draining || node.Cordoned:
		return "isn't accepting new runs"
	case !canRunOn(in, run, node): // the run's node selector or its workspace's pools rule the node out
		return NodeRuleOf(in, run.Workspace, &run.Resources).Describe(fit.SettingsOf(node))
	case timedOut && node.Reachable:
		return "isn't ready"
	case timedOut:
		return "is unreachable"
	case lacksWorkingGPUs(in, run, node):
		return "doesn't have enough healthy GPUs"
	}
	return ""
}

// movesBeforeFailover is how many times moving a job's volume may fail before the job continues without its files.
const movesBeforeFailover = 3

// awaitsNextMove reports whether the previous run failed to move the volume, and another attempt could still succeed.
func awaitsNextMove(in memdb.Reader, run *model.Run, v *model.Volume) bool {
	previous := runs.Get(in, "id", run.Replaces)
	if previous == nil || previous.Reason != model.ReasonMoveFailed {
		return false
	}
	if v.MoveFailure == nil || v.MoveFailure.Count >= movesBeforeFailover {
		return false
	}
	return whyVolumeCantBeSent(in, v) == "" && hasMoveTarget(in, v)
}

// isPendingJobRestart reports whether run is a pending job run that the restart policy created. Among pending runs,
// only restarts have CountedForMonth set, because they're exempt from the monthly run limit.
func isPendingJobRestart(run *model.Run) bool {
	return run.Kind == model.KindJob && run.Phase == model.PhasePending && run.CountedForMonth
}

// isPendingJobRerun is like isPendingJobRestart, but also includes a job that a user has started again, and any gang.
func isPendingJobRerun(run *model.Run) bool {
	if run.Kind != model.KindJob || run.Phase != model.PhasePending {
		return false
	}
	hasPreviousRun := run.Replaces != ""
	isGangRank := run.Group != ""
	return isPendingJobRestart(run) || hasPreviousRun || isGangRank
}

// replaceableVolume returns the run's volume if the run could do without it, and nil otherwise. That's a volume that
// was created for this job, or a service's volume that's stranded and has a backup. Any other volume may hold the only
// copy of someone's work, so it is never left behind.
func replaceableVolume(in memdb.Reader, run *model.Run) *model.Volume {
	if v := instanceVolume(in, run); v != nil && v.Job != "" { // Job is set only on a volume created for a job
		return v
	}
	if v := strandedVolume(in, run); v != nil && whyServiceCannotMove(in, v) == "" {
		return v
	}
	return nil
}

// FailsOver reports whether an active run would leave its volume behind and restart elsewhere if its node were drained
// or ran out of working GPUs.
func FailsOver(in memdb.Reader, run *model.Run) bool {
	return replaceableVolume(in, run) != nil && instances.Get(in, "id", run.Instance).HasFailover()
}

// failoverDueAt returns when the node with the run's volume will have been unreachable or not ready for
// Instance.FailoverAfter. It returns the zero time if the node is healthy or the run doesn't fail over.
func failoverDueAt(in memdb.Reader, run *model.Run) time.Time {
	if !FailsOver(in, run) {
		return time.Time{}
	}

	inst := instances.Get(in, "id", run.Instance)
	v := instanceVolume(in, run)
	node := nodes.Get(in, "id", v.Node)
	if node == nil || (node.Reachable && node.Ready) {
		return time.Time{}
	}

	wait := time.Duration(inst.FailoverAfter) * time.Second
	if run.Spec.IsService() {
		// A service also fails over when it's started by hand, so its previous container may not have stopped yet.
		untilUnused, _ := timeUntilVolumeIsUnused(in, v)
		wait = max(wait, untilUnused)
	}
	return node.Since.Add(wait)
}

// isFailoverAhead reports whether the failover time, due, has yet to be reached. Instead of reading a clock, it
// compares due with the run's creation time and with FailoverCheckedAt, which tickFailover advances.
func isFailoverAhead(run *model.Run, due time.Time) bool {
	return due.After(run.Times.Created) && due.After(run.FailoverCheckedAt)
}

// nextFailover returns the pending run whose failover is due next, and when. next is nil if there is none.
func nextFailover(in memdb.Reader) (next *model.Run, at time.Time) {
	for run := range runs.Scan(in, "restarting") {
		due := failoverDueAt(in, run)
		eligible := isPendingJobRestart(run) || isPendingServiceRun(run)
		if !eligible || !isFailoverAhead(run, due) {
			continue
		}
		if next == nil || due.Before(at) {
			next = run
			at = due
		}
	}
	return next, at
}

// tickFailover records in a pending run that its failover time has passed. The write wakes the scheduler.
func (t runRules) tickFailover(run *model.Run) {
	updated := *run
	updated.FailoverCheckedAt = t.at
	t.put(&updated)
}

// lacksWorkingGPUs reports whether a GPU problem keeps run from restarting on node. That takes all of the following:
//   - The previous run wasn't lost. After a loss, as in a reboot, missing GPUs may still reappear.
//   - One of the previous run's GPUs is broken or drained.
//   - The node has too few other GPUs for this run and any other ranks with volumes there.
func lacksWorkingGPUs(in memdb.Reader, run *model.Run, node *model.Node) bool {
	previous := runs.Get(in, "id", run.Replaces)
	if previous == nil || previous.Phase == model.PhaseLost {
		return false
	}
	if blamedGPUOf(in, previous) == nil && drainedGPUOf(in, previous) == nil {
		return false
	}

	inst := instances.Get(in, "id", run.Instance)
	ranksOnNode := 0
	for _, rank := range gangRanks(in, inst) {
		if v := volumes.Get(in, "id", rank.Volume); v != nil && v.Node == node.ID {
			ranksOnNode++
		}
	}

	// Compare the node's usable GPUs with what those ranks need, in thousandths of a GPU.
	working := memdb.Count(devices.Scan(in, "node", node.ID), func(d *gpu.Device) bool {
		healthy := d.Problem().Severity == ""
		return healthy && !d.IsDrained() && fit.CheckHardware(&d.Info, &run.Resources) == 0 // 0 means no mismatches
	})
	return int64(working)*gpu.MilliPerDevice < int64(ranksOnNode)*run.Resources.GPUMilli()
}

// CanFollowGang reports whether a pending rank of a gang may leave its volume behind because another rank does.
// Otherwise the gang would wait for the nodes of the surviving ranks, which other runs may have taken.
func CanFollowGang(in memdb.Reader, run *model.Run) bool {
	v := replaceableVolume(in, run)
	if run.Group == "" || !isPendingJobRestart(run) || v == nil { // Group is set only for a rank of a gang
		return false
	}

	// Don't give up the files while a move could still save them, or the rank's old GPUs are about to become free.
	if awaitsNextMove(in, run, v) || isReleasing(in, runs.Get(in, "id", run.Replaces)) {
		return false
	}

	inst := instances.Get(in, "id", run.Instance)
	return slices.ContainsFunc(gangRanks(in, inst), func(rank *model.Instance) bool {
		return isRankFailingOver(in, *runs.Get(in, "id", rank.Run))
	})
}

// isRankFailingOver reports whether a rank's run has left its volume behind, or is allowed to. It takes a copy of the
// run, which it may modify.
func isRankFailingOver(in memdb.Reader, run model.Run) bool {
	if awaitsVolume(in, &run) {
		// This log entry has already placed the rank on another node, perhaps only for lack of capacity. failoverReason
		// only answers for pending runs, so evaluate the run as if it were still pending.
		run.Phase = model.PhasePending
	}
	return run.ReplacedVolume != "" || failoverReason(in, &run) != ""
}

// isReleasing reports whether a finished run's GPUs will be free soon. It takes a while after a run ends for its node
// to confirm the release or report a GPU as stuck. run may be nil.
func isReleasing(in memdb.Reader, run *model.Run) bool {
	if run == nil {
		return false
	}

	releasing := func(h gpu.Holder) bool { return h.Run == run.ID && !h.Stuck }
	for _, allocation := range run.Devices {
		d := devices.Get(in, "id", allocation.UUID)
		if d != nil && slices.ContainsFunc(d.Holders, releasing) {
			return true
		}
	}
	return false
}
