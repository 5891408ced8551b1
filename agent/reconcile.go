package agent

import (
	"context"
	"maps"
	"slices"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/runtime"
)

// reconcile starts the missing runners: one for each assignment and each container. Here a runner is the goroutine that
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
		if a.runners[run] != nil {
			continue
		}
		r := a.newRunner(run)
		a.runners[run] = r
		a.group.Go(func() error { return r.runLoop(ctx) })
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

// newRunner returns a runner with the progress that the agent's checkpoint file has for the run. The caller holds mu.
func (a *Agent) newRunner(run string) *runner {
	state := a.containers[run]
	r := &runner{
		agent:          a,
		run:            run,
		wake:           make(chan struct{}, 1),
		exitResults:    make(chan exitResult, 1),
		doneTasks:      make(chan *task, 2),
		containerState: state,
		containerStale: state != "",
	}

	// An earlier agent may have left a network and a mounted volume.
	r.progress.networkAttached, r.progress.mountedDisk = true, containerspec.DiskID(run, containerspec.VolumeID(a.view.assignments[run]))
	r.progress.end, r.progress.stop.graceStart = a.checkpoint.End(run), a.checkpoint.GraceStart(run, a.cfg.BootID)
	r.progress.lifecycle = a.checkpoint.Lifecycle(run, a.cfg.BootID)
	r.process.livedMS = r.progress.lifecycle.LivedMS
	r.process.unused = r.progress.lifecycle.Unused
	r.progress.guard.deadlineUnknown = true // until the guard, the process that enforces deadlines, is queried
	return r
}

// retireRunner removes a runner that has neither assignment nor container.
// retireRunner returns false when a new assignment has arrived meanwhile.
func (a *Agent) retireRunner(r *runner) bool {
	a.setOrphan(r.run, nil)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.view.assignments[r.run] != nil {
		return false
	}
	a.checkpoint.ReleaseDevices(r.run)
	a.locks.Unlock(r.run)
	delete(a.runners, r.run)
	delete(a.containers, r.run)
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

	for run, r := range a.runners {
		if r.containerState != a.containers[run] {
			r.stateContradicted = true
			retry.Notify(r.wake)
		}
	}
}
