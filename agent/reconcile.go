package agent

import (
	"context"
	"maps"
	"slices"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/runtime"
)

// reconcile starts the missing workers: one for each assignment and each container. Here a worker is the goroutine that
// manages one run, and an assignment is a run that the cluster has placed on this node. Before both lists are known,
// reconcile does nothing, because every run would look unstarted or every container orphaned.
func (a *Agent) reconcile(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if !a.view.hasAssignments() || !a.containersListed {
		return
	}

	runs := slices.Concat(slices.Collect(maps.Keys(a.view.assignments)), slices.Collect(maps.Keys(a.containers)))
	slices.Sort(runs)
	for _, run := range slices.Compact(runs) {
		if a.workers[run] != nil {
			continue
		}
		w := a.newWorker(run)
		a.workers[run] = w
		a.group.Go(func() error { return w.runLoop(ctx) })
	}

	if !a.view.received {
		return
	}

	a.reportFirstOrphans()
	a.reportUnsettled()
	select {
	case <-a.synced:
	default:
		close(a.synced)
	}
}

// newWorker returns a worker with the progress that the agent's checkpoint file has for the run. The caller holds mu.
func (a *Agent) newWorker(run string) *worker {
	state := a.containers[run]
	w := &worker{
		agent:          a,
		run:            run,
		wake:           make(chan struct{}, 1),
		exitResults:    make(chan exitResult, 1),
		doneTasks:      make(chan *task, 2),
		containerState: state,
		containerStale: state != "",
	}

	// An earlier agent may have left a network and a mounted volume.
	w.progress.networkAttached, w.progress.mountedDisk = true, containerspec.DiskID(run, containerspec.VolumeID(a.view.assignments[run]))
	w.progress.end, w.progress.stop.graceStart = a.checkpoint.End(run), a.checkpoint.GraceStart(run, a.cfg.BootID)
	w.progress.lifecycle = a.checkpoint.Lifecycle(run, a.cfg.BootID)
	w.process.livedMS = w.progress.lifecycle.LivedMS
	w.process.unused = w.progress.lifecycle.Unused
	w.progress.guard.deadlineUnknown = true // until the guard, the process that enforces deadlines, is queried
	return w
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
