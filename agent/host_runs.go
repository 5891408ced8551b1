package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// nodeRuns gives the gc, devices and runio packages access to this node's runs, by implementing their Runs interfaces.
// It's a separate type to keep these methods out of Agent's API.
//
// A run is one execution of a container, and shares the container's ID. Its assignment is the cluster's description of
// it, and its runner is the goroutine that manages it. Throughout this file, an empty runtime.State means that the run
// has no container.
type nodeRuns struct{ agent *Agent }

// IsManaged reports whether the agent has a runner, an assignment or a container with this ID.
func (n nodeRuns) IsManaged(id string) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.runners[id] != nil || a.view.assignments[id] != nil || a.containers[id] != ""
}

// HasContainer reports whether the run has a container or may still get one, and so may still write output or results.
func (n nodeRuns) HasContainer(run string) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	// Either the runtime's latest listing or the runner may know about the container first.
	if a.containers[run] != "" {
		return true
	}
	if r := a.runners[run]; r != nil && r.containerState != "" {
		return true
	}

	// There's no container now, but an unfinished run may still get one.
	assignment := a.view.assignments[run]
	return assignment != nil && !assignment.Phase.IsTerminal()
}

// UsesImage reports whether any assignment refers to the image, by digest or by reference.
func (n nodeRuns) UsesImage(image runtime.Image) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, assignment := range a.view.assignments {
		if assignment.Spec.ImageDigest == image.Digest || assignment.Spec.Image == image.Reference {
			return true
		}
	}
	return false
}

// WaitUntilSynced waits for an agent that has just started to load its runs. It gives up after readyTimeout.
func (n nodeRuns) WaitUntilSynced(ctx context.Context) error {
	a := n.agent
	a.mu.Lock()
	synced := a.synced
	a.mu.Unlock()

	select {
	case <-synced:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(readyTimeout):
	}

	a.mu.Lock()
	missing := "the cluster"
	if !a.containersListed {
		missing = "its container runtime"
	}
	a.mu.Unlock()

	return model.Errorf(model.CodeUnavailable, "node %s just started and is waiting for %s", a.cfg.Facts.Name, missing).
		Advise("Try again shortly")
}

// CheckRunning returns an API error unless the run's container is running.
func (n nodeRuns) CheckRunning(ctx context.Context, run string) error {
	if err := n.WaitUntilSynced(ctx); err != nil {
		return err
	}

	// The ID may instead name a file container, a helper that serves a finished run's files. That counts as running.
	a := n.agent
	if a.files.IsOpen(run) {
		return nil
	}

	a.mu.Lock()
	assignment := a.view.assignments[run]
	state := a.containerState(run)
	a.mu.Unlock()

	// The process can be running and printing output before the runner's call to Start returns, so ask the runtime.
	if state == runtime.StateCreated {
		if c, err := a.cfg.Runtime.Inspect(ctx, run); err == nil {
			state = c.State
		}
	}

	if state == runtime.StateRunning {
		if a.disk.IsFull() {
			return model.Errorf(model.CodeUnavailable,
				"container is frozen because node %s is out of disk space", a.cfg.Facts.Name).
				Advise("It will resume once space has been freed")
		}
		return nil
	}

	// The container isn't running: the run is unknown, has finished, or hasn't started yet.
	if assignment == nil && state == "" {
		return model.Errorf(model.CodeNotFound, "run %s not found on node %s", run, a.cfg.Facts.Name)
	}
	if state == runtime.StateExited || assignment == nil || assignment.Phase.IsTerminal() {
		return model.Errorf(model.CodeConflict, "run has already finished").
			Advise("Start the instance again")
	}
	return model.Errorf(model.CodeConflict, "run is %s", assignment.Phase).
		Advise("Try again once it's running")
}

// Redact removes a run's secrets from err.
func (n nodeRuns) Redact(run string, err error) error {
	a := n.agent
	a.mu.Lock()
	var secrets map[string]model.Secret
	if r := a.runners[run]; r != nil {
		secrets = r.secrets
	}
	a.mu.Unlock()
	return redact.Error(err, secrets)
}

// HasEnded reports whether the run's process has exited, or will never start.
func (n nodeRuns) HasEnded(run string) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	state := a.containerState(run)
	hasLiveContainer := state != "" && state != runtime.StateExited
	if hasLiveContainer {
		return false
	}

	// Nothing is running now, so the run has ended unless it's still waiting for its first container.
	assignment := a.view.assignments[run]
	r := a.runners[run]
	unfinished := assignment != nil && !assignment.Phase.IsTerminal()
	waitsToStart := unfinished && r != nil && !r.hasRun
	return !waitsToStart
}

// HasLogWriter reports whether more output may still be written to the run's log.
func (n nodeRuns) HasLogWriter(run string) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.containerState(run) == "" {
		return false
	}
	r := a.runners[run]
	return r == nil || !r.logComplete
}

// containerState returns the last known state of a run's container, or "" if it has none. The caller must hold a.mu.
func (a *Agent) containerState(run string) runtime.State {
	if r := a.runners[run]; r != nil {
		return r.containerState
	}
	return a.containers[run]
}

// OwnsCgroup reports whether a cgroup belongs to one of this agent's containers.
func (n nodeRuns) OwnsCgroup(cgroup string) bool {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	for id := range a.containers {
		if strings.Contains(cgroup, id) {
			return true
		}
	}

	for id := range a.runners {
		if strings.Contains(cgroup, id) {
			return true
		}
	}
	return false
}

// PlacedOn returns a run that the cluster has placed on the device, or "" if there is none.
func (n nodeRuns) PlacedOn(device string) string {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, assignment := range a.view.assignments {
		if assignment.HasDevice(device) {
			return run
		}
	}
	return ""
}

// WithGPUs returns the assignments that have GPUs, sorted by run ID.
func (n nodeRuns) WithGPUs() (list []*model.Assignment) {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, assignment := range a.view.assignments {
		if len(assignment.Devices) > 0 {
			list = append(list, assignment)
		}
	}
	slices.SortFunc(list, func(x, y *model.Assignment) int { return strings.Compare(x.Run, y.Run) })
	return list
}

// TakeProgramError rate-limits reports of GPU errors that a run's own process caused. It returns the run's assignment
// if an error should be reported now, and nil otherwise. After returning an assignment, it returns nil for that run
// until model.ProgramErrorInterval has passed.
func (n nodeRuns) TakeProgramError(run string) *model.Assignment {
	a := n.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	r := a.runners[run]
	assignment := a.view.assignments[run]
	now := a.cfg.Boottime()
	if r == nil || assignment == nil || !r.hasRun {
		return nil
	}
	if assignment.Desired == model.RunDesiredStopped {
		return nil // the driver also reports an error when berth stops a process
	}
	if r.programErrorAt != 0 && now-r.programErrorAt < model.ProgramErrorInterval {
		return nil
	}

	r.programErrorAt = now
	return assignment
}

// runningContainers maps the ID of each running container to whether it's being stopped.
func (a *Agent) runningContainers() map[string]bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	stoppingByID := map[string]bool{}
	for id, r := range a.runners {
		if r.containerState == runtime.StateRunning {
			stoppingByID[id] = r.stopping
		}
	}
	return stoppingByID
}
