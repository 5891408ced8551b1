package cluster

import (
	"context"
	"time"

	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// registrationPause is how long to wait before retrying a failed registration. It's long because even a rejected
// registration adds an entry to the Raft log.
const registrationPause = time.Second

// registerServer records this server's address and the hash of its public key in the replicated state, if either has
// changed.
func (c *Cluster) registerServer(ctx context.Context) error {
	key := trust.KeyHash(c.network.identity.Load().Key().Public())
	node := c.View().Node(c.cfg.NodeID)
	if node != nil && node.Address == c.Address() && node.Key == key {
		return nil
	}

	_, err := c.Propose(ctx, &state.IdentifyNode{
		Node:    c.cfg.NodeID,
		Name:    c.cfg.Name,
		Role:    trust.Server,
		Address: c.Address(),
		Key:     key,
	}, state.Caller{Role: model.RoleSystem})
	return err
}

// registerWhenReady waits until this server has caught up with the log, and marks it as ready. Then it registers the
// server's address, if its port is open.
func (c *Cluster) registerWhenReady() {
	for {
		if _, err := c.Consistent(c.ctx); err == nil {
			break
		}
		if err := c.pauseBeforeRetry(c.ctx, nil); err != nil {
			return // the server is stopping
		}
	}
	c.setReady()

	// Retry until the registration succeeds. An empty address means that the port is closed.
	for c.Address() != "" {
		err := c.registerServer(c.ctx)
		if err == nil || c.ctx.Err() != nil {
			return
		}
		retry.Warn(c.log, "failed to register server address; will retry", err)
		retry.Sleep(c.ctx, registrationPause, nil)
	}
}
