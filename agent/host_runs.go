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

// hostRuns gives the gc, devices and runio packages access to this node's runs, by implementing their Runs interfaces.
// It's a separate type to keep these methods out of Agent's API.
type hostRuns struct{ agent *Agent }

// IsManaged reports whether the agent has a runner, an assignment or a container with this ID.
func (r hostRuns) IsManaged(id string) bool {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.runners[id] != nil || a.view.assignments[id] != nil || a.containers[id] != ""
}

// HasContainer reports whether the run has a container or may still get one, and so may still write output or results.
func (r hostRuns) HasContainer(run string) bool {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.runners[run]
	assignment := a.view.assignments[run]
	return a.containers[run] != "" || w != nil && w.containerState != "" || assignment != nil && !assignment.Phase.IsTerminal()
}

// UsesImage reports whether any assignment refers to the image, by digest or by reference.
func (r hostRuns) UsesImage(image runtime.Image) bool {
	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	for _, assignment := range r.agent.view.assignments {
		if assignment.Spec.ImageDigest == image.Digest || assignment.Spec.Image == image.Reference {
			return true
		}
	}
	return false
}

// WaitUntilSynced waits for an agent that has just started to load its runs. It gives up after readyTimeout.
func (r hostRuns) WaitUntilSynced(ctx context.Context) error {
	a := r.agent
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
func (r hostRuns) CheckRunning(ctx context.Context, run string) error {
	if err := r.WaitUntilSynced(ctx); err != nil {
		return err
	}

	a := r.agent
	// A helper container that serves the files of an ended run counts as running.
	if a.files.IsOpen(run) {
		return nil
	}

	a.mu.Lock()
	assignment, known := a.view.assignments[run], a.containerState(run)
	a.mu.Unlock()

	if known == runtime.StateCreated { // the program already runs and prints while the runner waits for the answer to its start
		if c, err := a.cfg.Runtime.Inspect(ctx, run); err == nil {
			known = c.State
		}
	}

	switch {
	case assignment == nil && known == "":
		return model.Errorf(model.CodeNotFound, "run %s not found on node %s", run, a.cfg.Facts.Name)
	case known == runtime.StateRunning && a.disk.IsFull():
		return model.Errorf(model.CodeUnavailable, "container is frozen because node %s is out of disk space", a.cfg.Facts.Name).
			Advise("It will resume once space has been freed")
	case known == runtime.StateRunning:
		return a.disk.WaitUntilResumed(ctx, run) // no command can start in a paused container
	case known == runtime.StateExited || assignment == nil || assignment.Phase.IsTerminal():
		return model.Errorf(model.CodeConflict, "run has already finished").
			Advise("Start the instance again")
	}

	return model.Errorf(model.CodeConflict, "run is %s", assignment.Phase).
		Advise("Try again once it's running")
}

// Redact removes a run's secrets from err.
func (r hostRuns) Redact(run string, err error) error {
	a := r.agent
	a.mu.Lock()
	var secrets map[string]model.Secret
	if r := a.runners[run]; r != nil {
		secrets = r.secrets
	}
	a.mu.Unlock()
	return redact.Error(err, secrets)
}

// HasEnded reports whether the run's process has exited, or will never start.
func (r hostRuns) HasEnded(run string) bool {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	assignment, w, known := a.view.assignments[run], a.runners[run], a.containerState(run)
	return (known == "" || known == runtime.StateExited) && (assignment == nil || assignment.Phase.IsTerminal() || w == nil || w.hasRun)
}

// HasLogWriter reports whether the run's log may still get more output.
func (r hostRuns) HasLogWriter(run string) bool {
	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	w := r.agent.runners[run]
	return r.agent.containerState(run) != "" && (w == nil || !w.logComplete)
}

// containerState returns the last known state of a run's container, or "" if it has none. The caller must hold a.mu.
func (a *Agent) containerState(run string) runtime.State {
	if r := a.runners[run]; r != nil {
		return r.containerState
	}
	return a.containers[run]
}

// OwnsCgroup reports whether a cgroup belongs to one of this agent's containers.
func (r hostRuns) OwnsCgroup(cgroup string) bool {
	a := r.agent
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
func (r hostRuns) PlacedOn(device string) string {
	a := r.agent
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
func (r hostRuns) WithGPUs() (list []*model.Assignment) {
	a := r.agent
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

// TakeProgramError decides whether to report a GPU error that a run's own process caused. If so, it returns the run's
// assignment, and otherwise nil. It allows one report per model.ProgramErrorInterval for each run.
func (r hostRuns) TakeProgramError(run string) *model.Assignment {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	w, assignment, now := a.runners[run], a.view.assignments[run], a.cfg.Boottime()
	if w == nil || assignment == nil || !w.hasRun || assignment.Desired == model.RunDesiredStopped ||
		w.programErrorAt != 0 && now-w.programErrorAt < model.ProgramErrorInterval {
		return nil
	}
	w.programErrorAt = now
	return assignment
}

// runningContainers maps the ID of each running container to whether it's being stopped.
func (a *Agent) runningContainers() map[string]bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	mustStop := map[string]bool{}
	for id, r := range a.runners {
		if r.containerState == runtime.StateRunning {
			mustStop[id] = r.stopping
		}
	}
	return mustStop
}
