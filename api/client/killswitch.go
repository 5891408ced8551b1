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

// SetKillSwitch sets the kill switch of a workspace and returns the stopped runs.
func (c *Client) SetKillSwitch(ctx context.Context, ref string, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{
		method: http.MethodPost,
		path:   path("workspaces", ref, "kill-switch"),
		body:   model.SetKillSwitchRequest{Active: active},
	})
}

// ClusterKillSwitch is KillSwitch for all workspaces.
func (c *Client) ClusterKillSwitch(ctx context.Context) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodGet, path: "/cluster/kill-switch"})
}

// SetClusterKillSwitch is SetKillSwitch for all workspaces.
func (c *Client) SetClusterKillSwitch(ctx context.Context, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{
		method: http.MethodPost,
		path:   "/cluster/kill-switch",
		body:   model.SetKillSwitchRequest{Active: active},
	})
}
