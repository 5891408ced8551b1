package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"berth/model"
)

// Heartbeat passes the heartbeat of a node to Config.OnHeartbeat on the leader. If this server finds no leader within
// model.HeartbeatInterval, Heartbeat returns CodeUnavailable. Then a worker sends the heartbeat to another server:
// without heartbeats the leader doesn't renew the leases of the worker's runs. A lease is the time that a run may live
// without contact to the cluster.
func (c *Cluster) Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	waiting, cancel := context.WithTimeout(ctx, model.HeartbeatInterval)
	defer cancel()

	for {
		r := c.leader.route()
		if r.client != nil {
			return c.leader.call(ctx, r, pathLeaderHeartbeat, heartbeat, &struct{}{})
		}
		if c.leader.isLeader(&r) {
			return c.recordHeartbeat(heartbeat)
		}
		if !waitFor(waiting, r.changed, nil) {
			return errNoHeartbeat()
		}
	}
}

// recordHeartbeat takes a heartbeat on the leader. While this server's disk hangs, another server may have become the
// leader. Then recordHeartbeat also returns an error, so that the node sends the heartbeat to another server.
func (c *Cluster) recordHeartbeat(heartbeat model.Heartbeat) error {
	if c.raft.State() != raft.Leader {
		return errNoHeartbeat()
	}
	c.cfg.OnHeartbeat(heartbeat)
	if c.checkDisk() != nil {
		return errNoHeartbeat()
	}
	return nil
}

func errNoHeartbeat() error {
	return model.Errorf(model.CodeUnavailable, "heartbeat didn't reach the leader")
}
