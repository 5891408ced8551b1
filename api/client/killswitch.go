package client

import (
	"context"
	"net/http"

	"berth/model"
)

// KillSwitch returns a workspace's kill switch, and the runs that it would stop right now. Turning the switch on
// stops all of the workspace's runs and prevents new ones from starting.
func (c *Client) KillSwitch(ctx context.Context, ref string) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{
		method: http.MethodGet,
		path:   path("workspaces", ref, "kill-switch"),
	})
}

// SetKillSwitch turns a workspace's kill switch on or off. The result lists the runs that were stopped.
func (c *Client) SetKillSwitch(ctx context.Context, ref string, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{
		method: http.MethodPost,
		path:   path("workspaces", ref, "kill-switch"),
		body:   model.SetKillSwitchRequest{Active: active},
	})
}

// ClusterKillSwitch is like KillSwitch, but for the cluster-wide switch, which covers all workspaces.
func (c *Client) ClusterKillSwitch(ctx context.Context) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodGet, path: "/cluster/kill-switch"})
}

// SetClusterKillSwitch is like SetKillSwitch, but for the cluster-wide switch, which covers all workspaces.
func (c *Client) SetClusterKillSwitch(ctx context.Context, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{
		method: http.MethodPost,
		path:   "/cluster/kill-switch",
		body:   model.SetKillSwitchRequest{Active: active},
	})
}
