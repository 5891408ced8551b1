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

// hostRuns answers the questions of the packages gc, devices and runio about the runs of this host. It implements their
// interfaces Runs, so that these methods aren't in the API of Agent.
type hostRuns struct{ agent *Agent }

// IsManaged reports whether the agent has a runner (here: the goroutine that manages one run), an assignment or a
// container with this id.
func (r hostRuns) IsManaged(id string) bool {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.runners[id] != nil || a.view.assignments[id] != nil || a.containers[id] != ""
}

// HasContainer reports whether the run may still write output or results.
func (r hostRuns) HasContainer(run string) bool {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.runners[run]
	assignment := a.view.assignments[run]
	return a.containers[run] != "" || w != nil && w.containerState != "" || assignment != nil && !assignment.Phase.IsTerminal()
}

// UsesImage reports whether an assignment has the image, by digest or by reference.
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

// WaitUntilSynced waits until an agent that has just started knows its runs.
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

// CheckRunning returns an API error unless the container of the run is running.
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

// Redact removes the secrets of a run from an error.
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

// containerState returns the latest known state of a run's container; empty: no container. The caller holds mu.
func (a *Agent) containerState(run string) runtime.State {
	if r := a.runners[run]; r != nil {
		return r.containerState
	}
	return a.containers[run]
}

// OwnsCgroup reports whether a cgroup belongs to a container of this agent.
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

// PlacedOn returns a run that the cluster has placed on the device, or "".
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

// WithGPUs returns the runs that have GPUs, in the order of their ids.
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

// TakeProgramError returns the assignment of a run if a GPU error that a program has caused should be reported for the
// run now. The result is nil if such an error was reported recently, or if the run is being stopped: the driver reports
// the end of a stopped program as an error too.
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

// runningContainers returns the ids of all running containers; the value is true if the container must stop.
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
