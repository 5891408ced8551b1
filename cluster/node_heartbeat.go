package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"berth/model"
)

// Heartbeat delivers a node's heartbeat to Config.OnHeartbeat on the leader.
//
// It returns CodeUnavailable if this server finds no leader within model.HeartbeatInterval, so that the node tries
// another server. Delivery matters because a node may only keep running its workloads while the leader renews their
// leases, and the leader stops renewing them when heartbeats stop.
func (c *Cluster) Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	waitCtx, cancel := context.WithTimeout(ctx, model.HeartbeatInterval)
	defer cancel()

	for {
		r := c.leader.route()
		if r.client != nil {
			return c.leader.call(ctx, r, pathLeaderHeartbeat, heartbeat, &struct{}{})
		}
		if c.leader.isLeader(&r) {
			return c.recordHeartbeat(heartbeat)
		}
		if !waitFor(waitCtx, r.changed, nil) {
			return errHeartbeatUndelivered()
		}
	}
}

// recordHeartbeat handles a heartbeat on the leader. If this server's disk is hung, another server may already have
// taken over. The heartbeat is then recorded but reported as undelivered, so that the node also tries other servers.
func (c *Cluster) recordHeartbeat(heartbeat model.Heartbeat) error {
	if c.raft.State() != raft.Leader {
		return errHeartbeatUndelivered()
	}
	c.cfg.OnHeartbeat(heartbeat)
	if err := c.checkDisk(); err != nil {
		return errHeartbeatUndelivered()
	}
	return nil
}

func errHeartbeatUndelivered() error {
	return model.Errorf(model.CodeUnavailable, "heartbeat didn't reach the leader")
}
