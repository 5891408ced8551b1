package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// A service with a failover time leaves a dead node by the rules in job_failover.go. But a service's volume holds
// someone's work, while a job can recreate its files. So a service differs in three ways:
//   - It leaves its volume only if the node is unreachable or removed. In all other cases, the volume can move along.
//   - It needs a backup, and never starts over with an empty volume.
//   - The old volume is kept for its owner, like one that was replaced by hand.
//
// Nothing changes until the run is placed on another node. A service that finds no node, or whose own node comes back
// first, keeps its volume.

// isPendingServiceRun reports whether run is a service's queued run. It makes no difference whether a restart, a
// request or a user started it.
func isPendingServiceRun(run *model.Run) bool {
	return run.Phase == model.PhasePending && run.Spec.IsService()
}

// strandedVolume returns a run's volume if it's "stranded": it belongs to a service with failover, and its node is
// unreachable or removed. Otherwise it returns nil.
func strandedVolume(in memdb.Reader, run *model.Run) *model.Volume {
	if !run.Spec.IsService() {
		return nil
	}

	v := instanceVolume(in, run)
	if v == nil || v.Incoming != nil || !instances.Get(in, "id", run.Instance).HasFailover() {
		return nil
	}
	if node := nodes.Get(in, "id", v.Node); node != nil && node.Reachable {
		return nil
	}
	return v
}

// whyServiceCannotMove returns why waiting for the failover time won't let a service leave its stranded volume v, or ""
// if it will.
func whyServiceCannotMove(in memdb.Reader, v *model.Volume) string {
	if BackupToContinueFrom(in, v) == nil {
		return "it has no backup"
	}
	if reachableBackupOf(in, v) == nil {
		return "its backup is on an unreachable node"
	}
	if _, certain := timeUntilVolumeIsUnused(in, v); !certain {
		return "it may still be running there"
	}
	return ""
}

// reachableBackupOf is like BackupToContinueFrom, but only considers backups that can be read right now.
func reachableBackupOf(in memdb.Reader, v *model.Volume) *model.Backup {
	return newestBackupOfFiles(in, v, func(b *model.Backup) bool {
		return b.IsUsable() && !isNodeLost(in, b.Target) && isStoreReachable(in, b.Target)
	})
}

// timeUntilVolumeIsUnused returns how long v's node must be unreachable before no container there can still be using v.
// certain is false if no time is long enough.
//
// A run normally ends on an unreachable node because its lease has expired, which means that it has stopped. But its
// owner can abandon it earlier, by restarting or stopping the instance.
func timeUntilVolumeIsUnused(in memdb.Reader, v *model.Volume) (wait time.Duration, certain bool) {
	node := nodes.Get(in, "id", v.Node)
	if node == nil || !node.FencedAt.IsZero() {
		return 0, true // an operator has confirmed that the node is off
	}
	if orphanUsingVolume(in, v) != nil {
		return 0, false
	}

	// Unsettled holds the meters (billing records) of the runs that ended while their node was unreachable. The meter
	// says how long the node lets the container continue without contact.
	for meter := range billing.Unsettled.Scan(in, "id", v.Node) {
		run := runs.Get(in, "id", meter.Run)
		if run == nil || run.Volume != v.ID || run.Reason != model.ReasonAbandoned {
			continue
		}
		if !meter.DeadlineConfirmed || meter.FailoverMS == 0 {
			return 0, false // the run started before failover was turned on
		}
		wait = max(wait, time.Duration(meter.FailoverMS+meter.GraceMS)*time.Millisecond)
	}
	return wait, true
}

// describeStrandedService returns why a pending service is still waiting for its unreachable node. It returns "" for
// any other run, and for a service that's free to move.
func describeStrandedService(in memdb.Reader, run *model.Run) string {
	v := strandedVolume(in, run)
	if v == nil || nodes.Get(in, "id", v.Node) == nil || failoverReason(in, run) != "" {
		return ""
	}

	node := nodeName(in, v.Node)
	if why := whyServiceCannotMove(in, v); why != "" {
		return fmt.Sprintf("node %s is unreachable, and the service can't move because %s. Wait for the node, or %s",
			node, why, AdviseRestore(in, v))
	}
	return fmt.Sprintf("node %s is unreachable. Unless it's back by %s, the service moves to another node",
		node, words.ExactTime(failoverDueAt(in, run)))
}

// soonFailover is how close a service's failover time must be for requests to wait for it, instead of being refused.
const soonFailover = 3 * time.Minute

// isAboutToFailOver reports whether a pending service is waiting for nothing but its failover time, which is near.
func (v View) isAboutToFailOver(run *model.Run) bool {
	due := failoverDueAt(v, run)
	return run.Reason == reasonVolume && isFailoverAhead(run, due) && due.Sub(v.At()) < soonFailover
}

// InstanceToPlace returns the instance of a pending run, as the scheduler and the placement must see it. A service
// that's failing over has no volume, and starts from its backup. The result is nil if the run has no instance.
func InstanceToPlace(in memdb.Reader, run *model.Run) *model.Instance {
	inst := instances.Get(in, "id", run.Instance)
	if !isPendingServiceRun(run) || failoverReason(in, run) == "" {
		return inst
	}

	moving := *inst
	moving.Volume = ""
	moving.FromBackup = reachableBackupOf(in, instanceVolume(in, run)).ID
	return &moving
}

// moveService makes a service continue from its backup, now that run is being placed on another node, and tells its
// owner what the backup lacks. The caller must store run.
func (t volumeRules) moveService(old *model.Volume, run *model.Run) {
	from := reachableBackupOf(t, old)
	why := failoverReason(t, run)

	inst := *instances.Get(t, "id", run.Instance)
	inst.FromBackup = from.ID
	inst.LastFailover = model.Failover{
		At:         t.at,
		From:       nodeName(t, old.Node),
		BackupAt:   from.CreatedAt,
		OldVolume:  old.ID,
		IsComplete: from.Subject.ID == old.ID && !HasChangedSince(old, from),
	}

	// Keep the old volume whatever its storage policy says, because it may have the only copy of newer files.
	fate := t.setAside(&inst)
	if nodes.Get(t, "id", old.Node) == nil {
		fate = "was lost with the node"
	}
	t.instances.put(&inst)

	run.ReplacedVolume = old.ID
	moved := inst.LastFailover
	message := fmt.Sprintf("%s moved to node %s because node %s %s. It continues from %s. The old volume (%s) %s",
		inst.Name, nodeName(t, run.Node), moved.From, why, moved.DescribeBackup(), old.ID, fate)
	t.addEventOf("run.volume_replaced", run, model.ReasonVolumeLost, message)
}
