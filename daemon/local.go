package daemon

import (
	"context"

	"berth/model"
)

// localView returns the runs on this node, along with the reason why the node can't answer for the whole cluster.
// If it can, the view holds only the node's name.
func (d *Daemon) localView(ctx context.Context) model.LocalView {
	view := model.LocalView{Node: d.config.Name}
	switch {
	case d.worker != nil && len(d.worker.ConnectedServers()) == 0:
		view.Why = "no server is reachable"
	case d.worker != nil:
		view.Why = "this node is a worker"
	case d.hasLeader(ctx):
		return view
	default:
		view.Why = "the cluster has no leader"
		select {
		case <-d.Ready:
			view.HasClusterState = true
		default: // without a leader, a restarted server can't replay its log
		}
	}

	view.Runs = d.Agent.LocalRuns(ctx)
	return view
}

// hasLeader reports whether the cluster has a leader. If the server has just started, it waits for the first election.
func (d *Daemon) hasLeader(ctx context.Context) bool {
	if d.Server.Status().Leader == "" {
		d.Server.Current(ctx)
	}
	return d.Server.Status().Leader != ""
}
