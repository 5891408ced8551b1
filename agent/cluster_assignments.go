package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"berth/agent/filecontainer"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
)

// clusterView is the state that the cluster wants this node to be in. It mostly consists of assignments, each of which
// describes one run (one execution of a container) on this node. It's built up from the model.AssignmentViews that the
// cluster sends, each of which is either a full snapshot or the changes since the previous one.
type clusterView struct {
	// received is true once the cluster has sent a view to this process.
	received    bool
	at          gpu.Epoch // the view's position in the Raft log
	clusterID   string
	assignments map[string]*model.Assignment // keyed by run ID

	// bootedAt is when the node booted, on a server's clock. It's zero until a view arrives.
	bootedAt time.Time

	// These fields tell the garbage collector what to delete and what to keep.
	volumesToDelete []string
	volumesToTrim   []model.TrimInstruction
	logsToDelete    []string
	imagesToDelete  []string
	withdrawnImages []string // digests of images to delete
	pinnedImages    []string // digests of images to keep

	orphansToKill []string // containers without an assignment that an operator wants killed
	neededUploads []string // IDs of uploaded archives that an instance still needs
	unsettledRuns []string // runs that ended without a final report of how long they ran
	acceptCommand string   // returned by Agent.AcceptCommand

	// orphansReported is true once the list of orphans has been sent to the cluster.
	orphansReported bool
	// cachedIncarnation is the incarnation of the assignments loaded from the node's local cache, or 0 if none were
	// loaded. The incarnation starts at 1, and goes up whenever the cluster is restored or recovered.
	cachedIncarnation uint64
}

// hasAssignments reports whether the assignments have come from the cluster or from the cache.
func (v *clusterView) hasAssignments() bool { return v.received || v.cachedIncarnation > 0 }

// watchAssignments keeps the assignments up to date until ctx is done.
func (a *Agent) watchAssignments(ctx context.Context) error {
	failures := 0
	for ctx.Err() == nil {
		view, err := a.cfg.Cluster.Assignments(ctx, a.view.at)
		if err != nil {
			failures++
			a.warn("failed to fetch this node's assigned runs; will retry (containers keep running)", err)
			a.useCachedAssignments()
			a.reconcile(ctx)
			retry.Sleep(ctx, retry.Backoff(failures), nil)
			continue
		}

		failures = 0
		if a.isRestored(&view) {
			return errRestored
		}
		if err := a.followClusterVersion(view.ClusterVersion); err != nil {
			return err
		}

		// A restored or recovered cluster may have forgotten some of this node's volumes, so report them once.
		firstView := !a.view.received
		everRestored := view.At.Incarnation > 1
		if firstView && everRestored {
			a.reportOldVolumes(ctx, &view)
		}

		if !a.acceptView(view) {
			retry.Sleep(ctx, retry.MinBackoff, nil)
			continue
		}

		a.cacheView(&view)
		a.caches.SetInstructions(view.Caches)
		a.devices.ClearFaults(view.ClearedDevices)
		a.devices.SetTestOrders(view.TestOrders)
		a.devices.SetRepairOrders(view.RepairOrders)
		a.reconcile(ctx)
	}
	return nil
}

// acceptView applies view and reports whether it did. It rejects a view that's older than the current one, because a
// lagging server must not undo newer changes.
func (a *Agent) acceptView(view model.AssignmentView) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	outdated := a.view.clusterID == view.Cluster && view.At.Less(a.view.at)
	missingSnapshot := !a.view.received && !view.Snapshot
	if outdated || missingSnapshot {
		return false
	}
	if !a.checkpoint.AcceptView(view.Cluster, view.At) {
		a.cfg.Log.Warn("ignoring stale assignments", "at", view.At)
		return false
	}

	// Build the new set of assignments. Unchanged ones keep their pointers, so comparing pointers finds the changes.
	next := map[string]*model.Assignment{}
	if !view.Snapshot {
		maps.Copy(next, a.view.assignments)
	}
	for _, run := range view.Removed {
		delete(next, run)
	}
	for i := range view.Upsert {
		next[view.Upsert[i].Run] = &view.Upsert[i]
	}

	a.wakeAffectedRunners(next, view.KillOrphans)

	a.view.assignments = next
	a.view.clusterID = view.Cluster
	a.view.at = view.At
	a.view.received = true
	if !view.SentAt.IsZero() {
		a.view.bootedAt = view.SentAt.Add(-a.cfg.Boottime())
	}
	a.view.orphansToKill = view.KillOrphans
	a.view.neededUploads = view.Uploads
	a.view.acceptCommand = view.AcceptCommand
	a.setTransferInstructions(&view.NodeInstructions)
	a.storeCollectorLists(&view)

	if a.needsHeartbeat(&view) {
		retry.Notify(a.heartbeatNow)
	}

	a.view.unsettledRuns = view.UnsettledRuns

	// Drop the finished runs that the cluster won't ask about again from the agent's on-disk state.
	a.checkpoint.RetainRuns(func(run string) bool {
		return next[run] != nil || slices.Contains(view.UnsettledRuns, run)
	})
	return true
}

// wakeAffectedRunners wakes the runner (the goroutine that manages a run) of each run that a new view affects. next and
// orphansToKill come from the new view, while a.view is still the old one. The caller must hold a.mu.
func (a *Agent) wakeAffectedRunners(next map[string]*model.Assignment, orphansToKill []string) {
	for run, r := range a.runners {
		newKillRequest := slices.Contains(orphansToKill, run) && !slices.Contains(a.view.orphansToKill, run)
		if newKillRequest {
			retry.Notify(r.wake)
		}

		before, after := a.view.assignments[run], next[run]
		if after != before {
			if intentOf(after) != intentOf(before) {
				r.retryNow = true
			}
			retry.Notify(r.wake)
		}
	}
}

// storeCollectorLists copies the lists of what to delete and what to keep into a.view, and wakes the garbage collector
// if it has something new to do. The caller must hold a.mu.
func (a *Agent) storeCollectorLists(view *model.AssignmentView) {
	if !slices.Equal(a.view.volumesToDelete, view.PurgeVolumes) || view.Snapshot {
		a.view.volumesToDelete = view.PurgeVolumes
		for _, volume := range view.PurgeVolumes {
			// Interrupt any file copy to or from the volume.
			a.files.Close(filecontainer.ID(volume), errDiskDeleted)
		}
		a.collector.Wake()
	}

	if !slices.Equal(a.view.volumesToTrim, view.TrimVolumes) {
		a.view.volumesToTrim = view.TrimVolumes
		a.collector.Wake()
	}

	if !slices.Equal(a.view.logsToDelete, view.DeleteLogs) || !slices.Equal(a.view.imagesToDelete, view.DeleteImages) {
		a.view.logsToDelete = view.DeleteLogs
		a.view.imagesToDelete = view.DeleteImages
		a.collector.Wake()
	}

	a.view.pinnedImages = view.PinnedImages
	if !slices.Equal(a.view.withdrawnImages, view.WithdrawnImages) {
		a.view.withdrawnImages = view.WithdrawnImages
		a.collector.Wake()
	}
}

// runIntent holds the parts of an assignment that tell the agent what to do. When they change, a run that's backing
// off is retried immediately. Any other change to an assignment only echoes the agent's own reports.
type runIntent struct {
	assigned    bool
	ended       bool
	unreleased  bool // the run has ended, and the cluster is waiting for the node to release its devices
	desired     model.RunDesired
	leaseBootID string // identifies the boot clock that the lease's expiry is measured on
}

func intentOf(a *model.Assignment) runIntent {
	if a == nil {
		return runIntent{}
	}
	intent := runIntent{assigned: true, ended: a.Phase.IsTerminal(), unreleased: a.Unreleased, desired: a.Desired}
	if a.Lease != nil {
		intent.leaseBootID = a.Lease.End.BootID
	}
	return intent
}

// AcceptCommand returns the command that a cluster admin must run to accept this node's new or changed hardware, or ""
// if all of it has been accepted.
func (a *Agent) AcceptCommand() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.view.acceptCommand
}
