package agent

import (
	"context"
	"maps"
	"slices"

	"berth/agent/containerspec"
	"berth/agent/filecontainer"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// clusterView is what the cluster wants from this host, according to the latest accepted model.AssignmentView (a
// snapshot of the node's assignments, or the changes since an earlier view).
type clusterView struct {
	isReceived      bool      // a view has arrived since the agent's start or the cluster's last restore
	at              gpu.Epoch // log position of the view
	clusterID       string
	assignments     map[string]*model.Assignment // by run
	volumesToDelete []string
	volumesToTrim   []model.TrimOrder
	logsToDelete    []string
	imagesToDelete  []string
	orphansToKill   []string
	neededUploads   []string
	acceptCommand   string

	hasReportedOrphans bool // since isReceived
}

// watchAssignments keeps the assignments up to date until ctx ends.
func (a *Agent) watchAssignments(ctx context.Context) error {
	for failures := 0; ctx.Err() == nil; {
		view, err := a.cfg.Cluster.Assignments(ctx, a.view.at)
		if err != nil {
			failures++
			a.warn("the assignments can't be read from the cluster; containers keep running, and it will be tried again", err)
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
		if !a.view.isReceived && view.At.Incarnation > 1 {
			a.reportOldVolumes(ctx, &view)
		}
		if !a.acceptView(view) {
			retry.Sleep(ctx, retry.MinBackoff, nil)
			continue
		}
		a.devices.SetOrders(view.ClearedDevices, view.SliceOrders)
		a.devices.SetTestOrders(view.TestOrders)
		a.devices.SetRepairOrders(view.RepairOrders)
		a.reconcile(ctx)
	}
	return nil
}

// acceptView applies a view of the assignments. A view older than the last view is
// refused, because a lagging server must not undo newer orders.
func (a *Agent) acceptView(view model.AssignmentView) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.view.clusterID == view.Cluster && view.At.Less(a.view.at) || !a.view.isReceived && !view.Snapshot {
		return false
	}
	if !a.checkpoint.AcceptView(view.Cluster, view.At) {
		a.cfg.Log.Warn("an outdated view of the assignments was ignored", "at", view.At)
		return false
	}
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
	for run, w := range a.workers {
		if slices.Contains(view.KillOrphans, run) && !slices.Contains(a.view.orphansToKill, run) {
			retry.Notify(w.wake)
		}
		if next[run] != a.view.assignments[run] {
			w.ordersChanged = w.ordersChanged || ordersOf(next[run]) != ordersOf(a.view.assignments[run])
			retry.Notify(w.wake)
		}
	}
	a.view.assignments, a.view.clusterID, a.view.at, a.view.isReceived = next, view.Cluster, view.At, true
	a.view.orphansToKill, a.view.neededUploads, a.view.acceptCommand = view.KillOrphans, view.Uploads, view.AcceptCommand
	if !slices.Equal(a.view.volumesToDelete, view.PurgeVolumes) || view.Snapshot {
		a.view.volumesToDelete = view.PurgeVolumes
		for _, volume := range view.PurgeVolumes {
			a.files.Close(filecontainer.ID(volume), errDiskDeleted)
		}
		a.collector.Wake()
	}
	if !slices.Equal(a.view.volumesToTrim, view.TrimVolumes) {
		a.view.volumesToTrim = view.TrimVolumes
		a.collector.Wake()
	}
	if !slices.Equal(a.view.logsToDelete, view.DeleteLogs) || !slices.Equal(a.view.imagesToDelete, view.DeleteImages) {
		a.view.logsToDelete, a.view.imagesToDelete = view.DeleteLogs, view.DeleteImages
		a.collector.Wake()
	}
	if slices.ContainsFunc(view.Upsert, func(as model.Assignment) bool { return as.Lease != nil && as.Lease.End.BootID != a.cfg.BootID }) {
		retry.Notify(a.heartbeatNow) // the leader needs a heartbeat to convert the lease's end to this boot's clock
	}
	a.checkpoint.RetainRuns(func(run string) bool { return next[run] != nil })
	return true
}

// runOrders has the fields of an assignment that tell the agent what to do. When these fields change, a run in back-off
// is tried again at once. All other changes of an assignment repeat the agent's own reports.
type runOrders struct {
	assigned, ended, unreleased bool
	desired                     model.RunDesired
	leaseBootID                 string // boot id of the lease's end
}

func ordersOf(a *model.Assignment) runOrders {
	if a == nil {
		return runOrders{}
	}
	o := runOrders{assigned: true, ended: a.Phase.IsTerminal(), unreleased: a.Unreleased, desired: a.Desired}
	if a.Lease != nil {
		o.leaseBootID = a.Lease.End.BootID
	}
	return o
}

// reconcile starts the missing workers: one for each assignment and each container.
// Before both lists are known, reconcile does nothing, because every run would look
// unstarted or every container orphaned.
func (a *Agent) reconcile(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.view.isReceived || !a.containersListed {
		return
	}
	runs := slices.Concat(slices.Collect(maps.Keys(a.view.assignments)), slices.Collect(maps.Keys(a.containers)))
	slices.Sort(runs)
	for _, run := range slices.Compact(runs) {
		if a.workers[run] != nil {
			continue
		}
		state := a.containers[run]
		w := &worker{
			agent: a, run: run, wake: make(chan struct{}, 1), exitResults: make(chan exitResult, 1), doneJobs: make(chan *job, 2),
			containerState: state, isContainerStale: state != "",
		}
		// An earlier agent may have left a network and a mounted volume.
		w.progress.networkAttached, w.progress.mountedDisk = true, containerspec.DiskID(run, containerspec.VolumeID(a.view.assignments[run]))
		w.progress.end, w.progress.stop.graceStart = a.checkpoint.End(run), a.checkpoint.GraceStart(run, a.cfg.BootID)
		w.progress.lifecycle = a.checkpoint.Lifecycle(run, a.cfg.BootID)
		w.process.livedMS, w.process.unused = w.progress.lifecycle.LivedMS, w.progress.lifecycle.Unused
		w.progress.guard.deadlineUnknown = true // until the guard is queried
		a.workers[run] = w
		a.group.Go(func() error { return w.runLoop(ctx) })
	}
	a.reportFirstOrphans()
	select {
	case <-a.synced:
	default:
		close(a.synced)
	}
}

// retireWorker removes a worker that has neither assignment nor container.
// retireWorker returns false when a new assignment has arrived meanwhile.
func (a *Agent) retireWorker(w *worker) bool {
	a.setOrphan(w.run, nil)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.view.assignments[w.run] != nil {
		return false
	}
	a.checkpoint.ReleaseDevices(w.run)
	a.locks.Unlock(w.run)
	delete(a.workers, w.run)
	delete(a.containers, w.run)
	return true
}

// updateContainers stores the runtime's list of containers. Workers with a
// different state of their container inspect the container again.
func (a *Agent) updateContainers(list []runtime.Container) {
	if !a.containersListed {
		// The devices of found containers are marked as held before a run can
		// reserve them.
		for i := range list {
			a.adoptResources(&list[i])
		}
		defer a.collector.Wake()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.containersListed = true
	a.containers = map[string]runtime.State{}
	for _, c := range list {
		a.containers[c.ID] = c.State
	}
	for run, w := range a.workers {
		if w.containerState != a.containers[run] {
			w.stateContradicted = true
			retry.Notify(w.wake)
		}
	}
}
