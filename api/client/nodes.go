package client

import (
	"context"
	"net/http"
	"time"

	"berth/internal/words"
	"berth/model"
)

// DrainNode drains a node: no new runs are placed there, and the current runs are stopped after
// timeout. If moveVolumes is set, all its volumes move to other nodes.
func (c *Client) DrainNode(
	ctx context.Context, ref string, timeout time.Duration, moveVolumes bool,
) (*model.Node, error) {
	seconds := int64(timeout.Seconds())
	return requestObject[model.Node](ctx, c, request{
		method: http.MethodPost,
		path:   path("nodes", ref, "drain"),
		body:   model.DrainNodeRequest{DeadlineSeconds: &seconds, Volumes: moveVolumes},
	})
}

// SetNodeRole asks a node to become a server or a worker. The node's NextRole is set until the change is complete.
func (c *Client) SetNodeRole(ctx context.Context, ref, role string) (*model.Node, error) {
	return requestObject[model.Node](ctx, c, request{
		method: http.MethodPost,
		path:   path("nodes", ref, "role"),
		body:   model.SetNodeRoleRequest{Role: role},
	})
}

// RestoreNode restores the instances of an unreachable or removed node: it declares the node lost, so that they
// continue from their backups.
func (c *Client) RestoreNode(ctx context.Context, ref string, in model.RestoreNodeRequest) error {
	return c.do(ctx, request{method: http.MethodPost, path: path("nodes", ref, "restore"), body: in})
}

// RemoveNode removes a drained or fenced node from the cluster permanently. Fenced means that an operator has confirmed
// that nothing is running on it anymore. If instances have volumes there, the request fails unless loseVolumes is set.
func (c *Client) RemoveNode(ctx context.Context, ref string, loseVolumes bool) error {
	return c.do(ctx, request{
		method: http.MethodDelete,
		path:   path("nodes", ref),
		query:  params{"lose_volumes": loseVolumes},
	})
}

// WaitDrained waits until a draining node has no runs left. progress, if not nil, is called with each intermediate
// state of the node. The error has CodeUnavailable if the timeout expires, and CodeConflict if the drain was canceled.
func (c *Client) WaitDrained(
	ctx context.Context, ref string, timeout time.Duration, progress func(*model.Node),
) (*model.Node, error) {
	deadline := time.Now().Add(timeout)
	// hold is how long the daemon may hold the request open. It starts at 0, to get the current state right away.
	var hold time.Duration
	for {
		node, err := requestObject[model.Node](ctx, c, request{
			method: http.MethodGet,
			path:   path("nodes", ref, "wait"),
			query:  params{"timeout": pollTimeout(hold, deadline)},
		})
		if err != nil {
			return nil, err
		}
		if len(node.Runs) == 0 {
			return node, nil
		}

		if progress != nil {
			progress(node)
		}
		if time.Until(deadline) <= 0 {
			return node, model.Errorf(model.CodeUnavailable, "node %s still has active runs after %s: %s",
				node.Name, words.Duration(timeout), node.RunsMessage)
		}
		hold = maxPoll
	}
}

// CheckNodeHealth tests the free GPUs of a node. If load isn't 0, the test keeps the GPUs busy for that
// duration. Canceling ctx stops the test.
func (c *Client) CheckNodeHealth(ctx context.Context, ref string, load time.Duration) (*model.NodeHealthCheck, error) {
	body := model.HealthCheckRequest{LoadSeconds: int(load.Seconds())}
	return requestObject[model.NodeHealthCheck](ctx, c, request{
		method: http.MethodPost,
		path:   path("nodes", ref, "check"),
		body:   body,
	})
}

// Orphans gives access to a node's quarantined containers, which belong to no run and wait for an operator to decide
// what to do with them. It's a collection of model.Node because the response to an action on a container is the node.
func (c *Client) Orphans(node string) Collection[model.Node] {
	return collection[model.Node](c, "nodes", node, "orphans")
}
