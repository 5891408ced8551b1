package daemon

import (
	"context"

	"berth/model"
)

// localView returns what this node can tell a client when it can't speak for the whole cluster: the reason (Why), and
// the runs on this node. On a server whose cluster has a leader, no such fallback is needed, so only Node is set.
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
		default: // the server has restarted, and can't replay its Raft log without a leader
		}
	}

	view.Runs = d.Agent.LocalRuns(ctx)
	return view
}

// hasLeader reports whether the cluster has a leader. If none is known, it first waits briefly for one, because the
// server may have just started.
func (d *Daemon) hasLeader(ctx context.Context) bool {
	if d.Server.Status().Leader == "" {
		d.Server.Current(ctx) // called only because it waits up to a second for a leader
	}
	return d.Server.Status().Leader != ""
}
