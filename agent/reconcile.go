package agent

import (
	"context"
	"maps"
	"slices"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/runtime"
)

// reconcile starts a runner, the goroutine that manages one run, for every run that doesn't have one. It finds runs in
// two lists: the assignments that the cluster has sent, and the containers that exist on the node. It does nothing
// until both lists have been loaded. Without the containers, every run would look unstarted, and without the
// assignments, every container would look abandoned.
func (a *Agent) reconcile(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if !a.view.hasAssignments() || !a.containersListed {
		return
	}

	runs := slices.Collect(maps.Keys(a.view.assignments))
	runs = slices.AppendSeq(runs, maps.Keys(a.containers))
	slices.Sort(runs)
	for _, run := range slices.Compact(runs) {
		if a.runners[run] != nil {
			continue
		}
		r := a.newRunner(run)
		a.runners[run] = r
		a.group.Go(func() error { return r.runLoop(ctx) })
	}

	// The remaining steps need assignments that came from the cluster, not from the node's local cache.
	if !a.view.received {
		return
	}

	a.reportFirstOrphans() // containers without an assignment
	a.reportUnsettled()    // how long runs lasted that the cluster ended without a final report

	// Unblock the requests in WaitUntilSynced, unless an earlier call already has.
	select {
	case <-a.synced:
	default:
		close(a.synced)
	}
}

// newRunner returns a runner that picks up where any earlier agent left off, using the state that was saved to disk.
// The caller must hold a.mu.
func (a *Agent) newRunner(run string) *runner {
	state := a.containers[run]
	r := &runner{
		agent:          a,
		run:            run,
		wake:           make(chan struct{}, 1),
		exitResults:    make(chan exitResult, 1),
		doneTasks:      make(chan *task, 2), // one each for prepareTask and probeTask
		containerState: state,
		containerStale: state != "", // an existing container must be inspected first
	}

	// An earlier agent may have left the network attached and the volume mounted.
	r.progress.networkAttached = true
	r.progress.mountedDisk = containerspec.DiskID(run, containerspec.VolumeID(a.view.assignments[run]))

	r.progress.end = a.checkpoint.End(run)
	r.progress.stop.graceStart = a.checkpoint.GraceStart(run, a.cfg.BootID)
	r.progress.lifecycle = a.checkpoint.Lifecycle(run, a.cfg.BootID)
	r.process.livedMS = r.progress.lifecycle.LivedMS
	r.process.unused = r.progress.lifecycle.Unused

	// The guard, the separate process that enforces deadlines, may or may not still have this run's deadline.
	r.progress.guard.deadlineUnknown = true
	return r
}

// retireRunner removes a runner that has neither an assignment nor a container. If a new assignment has arrived in the
// meantime, it keeps the runner and returns false.
func (a *Agent) retireRunner(r *runner) bool {
	a.setOrphan(r.run, nil) // stop reporting the run as a container without an assignment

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

// updateContainers records the runtime's list of containers. Any runner that disagrees with it about the state of its
// container is told to inspect the container again.
func (a *Agent) updateContainers(list []runtime.Container) {
	if !a.containersListed {
		// Mark the existing containers' devices as held before any run can reserve them.
		for i := range list {
			a.adoptResources(&list[i])
		}

		// The garbage collector has been waiting for the first list of containers. Wake it after the list is stored.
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
			r.stateMismatch = true
			retry.Notify(r.wake)
		}
	}
}
