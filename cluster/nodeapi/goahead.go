package nodeapi

import (
	"context"
	"fmt"

	"berth/model"
	"berth/state"
)

// GoAhead says whether a run may start now. The answer is based on a linearizable read (Cluster.Consistent). sent is
// the time of the question on the node's boot clock. The agent may start the run until model.GoAheadWindow after sent.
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

	answer.Known, answer.Ended = true, run.Phase.IsTerminal()
	answer.Reason = s.whyNotStart(view, run, sent)
	answer.Start = answer.Reason == ""
	return answer, nil
}

// whyNotStart returns why a run must not start now; empty: the run may start.
func (s *Server) whyNotStart(view state.View, run *model.Run, sent model.BootTimestamp) string {
	lease := hardLease(view, run)
	w := view.Workspace(run.Workspace)
	switch {
	case run.Node != s.node: // a node learns nothing else about the runs of other nodes
		return "run isn't assigned to this node"
	case run.Phase.IsTerminal():
		return fmt.Sprintf("run already finished (%s)", run.Phase)
	case run.Desired != model.RunDesiredRunning:
		return "run is stopping: " + run.StopReason
	case !canStart(run):
		return fmt.Sprintf("run already started (%s)", run.Phase)
	// The entry for a kill switch or an archived workspace also stops the runs. The next cases
	// make sure that no run starts even if such an entry has missed a run.
	case view.Cluster().KillSwitch:
		return "cluster kill switch is on"
	case w != nil && w.KillSwitch:
		return "kill switch is on for workspace " + w.Slug
	case w == nil || w.IsArchived():
		return "workspace is archived"
	// The first report after a reboot ends all runs assigned to the node by then, so no run may
	// start before the report.
	case view.Node(s.node) == nil || view.Node(s.node).Stamp.BootID != sent.BootID:
		return "node hasn't registered since it booted"
	// The lease is the time that the run may live without contact to the cluster. Its end is a time on the node's boot
	// clock, so the node can't enforce an end from another boot.
	case lease != nil && lease.End.BootID != sent.BootID:
		return "run's deadline hasn't been renewed since the node booted"
	}
	return ""
}

// canStart reports whether the state lets the container of a run be started. A run that was
// reported as running is never started again.
func canStart(run *model.Run) bool {
	switch run.Phase {
	case model.PhaseAssigned, model.PhasePulling, model.PhaseStarting:
		return run.Desired == model.RunDesiredRunning
	}
	return false
}
