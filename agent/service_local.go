package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"berth/agent/runio"
	"berth/model"
	"berth/runtime"
)

// This file lists runs and their logs for users who are logged in to the node itself. It relies only on the container
// runtime and the checkpoint, the agent's state on disk. So it works while the cluster is unreachable, and before
// Agent.Run is called.

// identityOf returns the details of a run that the checkpoint keeps for LocalRuns.
func identityOf(a *model.Assignment) model.RunIdentity {
	return model.RunIdentity{
		Instance:  a.Instance,
		Name:      a.Name,
		Workspace: a.WorkspaceName,
		Owner:     a.Owner,
		Image:     a.Spec.Image,
		GPUs:      len(a.Devices),
	}
}

// LocalRuns returns the runs that have had a container on this node, oldest first. It leaves out those that the cluster
// has recorded as finished.
func (a *Agent) LocalRuns(ctx context.Context) (list []model.LocalRun) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	identities := a.checkpoint.Identities()
	for _, run := range slices.Sorted(maps.Keys(identities)) {
		local := model.LocalRun{RunIdentity: identities[run], Run: run}
		local.Phase, local.Message = a.localPhase(ctx, run)

		lifecycle := a.checkpoint.Lifecycle(run, a.cfg.BootID)
		if lifecycle.BootID == a.cfg.BootID && lifecycle.StartedMS != 0 {
			// Convert the start time from the boot clock to the wall clock.
			startedAt := time.Now().Add(milliseconds(lifecycle.StartedMS) - a.cfg.Boottime())
			local.StartedAt = startedAt.UTC().Truncate(time.Second)
		}
		list = append(list, local)
	}
	return list
}

// localPhase works out a run's phase without the cluster. It returns an empty phase if the runtime isn't responding and
// the checkpoint alone isn't enough to tell.
func (a *Agent) localPhase(ctx context.Context, run string) (phase model.Phase, message string) {
	c, inspectErr := a.cfg.Runtime.Inspect(ctx, run)
	end := a.checkpoint.End(run) // the run's final report, or nil if its outcome isn't decided

	if c.State == runtime.StateRunning {
		if end != nil {
			return model.PhaseStopping, end.Message
		}
		return model.PhaseRunning, ""
	}

	// The checkpoint can tell that a run has ended even if Inspect failed.
	if end != nil {
		return end.Phase, end.Message
	}
	fromEarlierBoot := a.checkpoint.Lifecycle(run, a.cfg.BootID).BootID != a.cfg.BootID
	if fromEarlierBoot {
		return model.PhaseLost, "the node rebooted"
	}

	// From here on, only the runtime can tell.
	if inspectErr != nil && !errors.Is(inspectErr, runtime.ErrNotFound) {
		return "", "the container runtime isn't responding"
	}
	if c.State != runtime.StateExited { // the container doesn't exist or hasn't started
		return model.PhaseStarting, ""
	}
	if !c.Exit.Known {
		return model.PhaseFailed, "exit status unknown"
	}
	if c.Exit.Code == 0 {
		return model.PhaseSucceeded, "exit code 0"
	}
	return model.PhaseFailed, fmt.Sprintf("exit code %d", c.Exit.Code)
}

// LocalLogs is like Logs, but doesn't wait for the cluster.
func (a *Agent) LocalLogs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	hasEnded := func(run string) bool {
		phase, _ := a.localPhase(ctx, run)
		_, known := a.checkpoint.Identities()[run]
		return phase.IsTerminal() || !known
	}
	server := runio.New(runio.Config{
		Node:    a.cfg.Facts.Name,
		Runs:    localRuns{nodeRuns{a}, hasEnded},
		LogPath: a.LogPath,
	})
	return server.Logs(ctx, run, spec, w)
}

// localRuns is a nodeRuns that works offline. It overrides the methods that need assignments from the cluster.
type localRuns struct {
	nodeRuns
	hasEnded func(run string) bool
}

func (localRuns) WaitUntilSynced(context.Context) error { return nil }

func (r localRuns) HasEnded(run string) bool { return r.hasEnded(run) }
