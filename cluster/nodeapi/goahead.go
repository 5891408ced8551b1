package nodeapi

import (
	"context"
	"fmt"

	"berth/model"
	"berth/state"
)

// GoAhead decides whether a run may start now, based on a linearizable read of the state. An agent asks for this
// permission before it starts a run's container, because its assignment may be out of date.
//
// sent is when the agent sent the request, measured as time since the node booted. The permission expires
// model.GoAheadWindow after that time.
func (s *Server) GoAhead(ctx context.Context, runID string, sent model.BootTimestamp) (model.GoAheadAnswer, error) {
	view, err := s.cluster.Consistent(ctx)
	if err != nil {
		return model.GoAheadAnswer{}, err
	}

	answer := model.GoAheadAnswer{At: view.Epoch()}
	if cluster := view.Cluster(); cluster != nil {
		answer.Cluster = cluster.ID
	}

	run := view.Run(runID)
	if run == nil {
		answer.Reason = "run " + runID + " not found"
		return answer, nil
	}

	answer.Known = true
	answer.Ended = run.Phase.IsTerminal()
	answer.Reason = s.whyNotStart(view, run, sent)
	answer.Start = answer.Reason == ""
	return answer, nil
}

// whyNotStart returns the reason that a run must not start now, or "" if it may.
func (s *Server) whyNotStart(view state.View, run *model.Run, sent model.BootTimestamp) string {
	lease := hardLease(view, run)
	workspace := view.Workspace(run.Workspace)

	switch {
	// This comes first so that a node learns nothing else about other nodes' runs.
	case run.Node != s.node:
		return "run isn't assigned to this node"
	case run.Phase.IsTerminal():
		return fmt.Sprintf("run already finished (%s)", run.Phase)
	case run.Desired != model.RunDesiredRunning:
		return "run is stopping: " + run.StopReason
	case !canStart(run):
		return fmt.Sprintf("run already started (%s)", run.Phase)

	// A kill switch is an emergency stop for all runs in the cluster or in a workspace. Turning one on, or archiving a
	// workspace, already stops the affected runs. These three cases are a safety net in case a run was missed.
	case view.Cluster().KillSwitch:
		return "cluster kill switch is on"
	case workspace != nil && workspace.KillSwitch:
		return "kill switch is on for workspace " + workspace.Slug
	case workspace == nil || workspace.IsArchived():
		return "workspace is archived"

	// A node's first report after a reboot terminates every run assigned to it so far, so none may start before then.
	case view.Node(s.node) == nil || view.Node(s.node).Stamp.BootID != sent.BootID:
		return "node hasn't registered since it booted"

	// The lease is how long the run may continue without contacting the cluster. It expires at a time on the node's
	// boot clock, so the node can't enforce a lease from a previous boot.
	case lease != nil && lease.End.BootID != sent.BootID:
		return "run's deadline hasn't been renewed since the node booted"
	}
	return ""
}

// canStart reports whether the run's phase and desired state allow its container to be started. A run that has been
// reported as running is never started again.
func canStart(run *model.Run) bool {
	switch run.Phase {
	case model.PhaseAssigned, model.PhasePulling, model.PhaseStarting:
		return run.Desired == model.RunDesiredRunning
	}
	return false
}
