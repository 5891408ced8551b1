package client

import (
	"context"
	"net/http"

	"berth/model"
)

// Cluster returns the cluster with its limits.
func (c *Client) Cluster(ctx context.Context) (*model.Cluster, error) {
	return requestObject[model.Cluster](ctx, c, request{method: http.MethodGet, path: "/cluster"})
}

// UpdateCluster changes the cluster; ifIndex is as for Collection.Update.
func (c *Client) UpdateCluster(ctx context.Context, change model.UpdateClusterRequest, ifIndex uint64) (*model.Cluster, error) {
	return requestObject[model.Cluster](ctx, c, request{method: http.MethodPatch, path: "/cluster", header: ifMatch(ifIndex), body: change})
}

// KillSwitch returns the kill switch of a workspace, with the runs that the switch would stop now.
func (c *Client) KillSwitch(ctx context.Context, ref string) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodGet, path: path("workspaces", ref, "kill-switch")})
}

// SetKillSwitch sets the kill switch of a workspace and returns the stopped runs.
func (c *Client) SetKillSwitch(ctx context.Context, ref string, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodPost, path: path("workspaces", ref, "kill-switch"),
		body: model.SetKillSwitchRequest{Active: active}})
}

// ClusterKillSwitch is KillSwitch for all workspaces.
func (c *Client) ClusterKillSwitch(ctx context.Context) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodGet, path: "/cluster/kill-switch"})
}

// SetClusterKillSwitch is SetKillSwitch for all workspaces.
func (c *Client) SetClusterKillSwitch(ctx context.Context, active bool) (*model.KillSwitch, error) {
	return requestObject[model.KillSwitch](ctx, c, request{method: http.MethodPost, path: "/cluster/kill-switch",
		body: model.SetKillSwitchRequest{Active: active}})
}

// Prices returns the price book.
func (c *Client) Prices(ctx context.Context) (*model.PriceBook, error) {
	return requestObject[model.PriceBook](ctx, c, request{method: http.MethodGet, path: "/prices"})
}

// SetPrice sets the price of an hour of a resource. The node may be given by name; the result
// contains its id.
func (c *Client) SetPrice(ctx context.Context, p model.Price) (*model.Price, error) {
	return requestObject[model.Price](ctx, c, request{method: http.MethodPut, path: "/prices", body: p})
}

// RemovePrice removes a price from the price book. The amount is ignored.
func (c *Client) RemovePrice(ctx context.Context, p model.Price) error {
	return c.do(ctx, request{method: http.MethodDelete, path: "/prices",
		query: params{"resource": p.Resource, "gpu_type": p.GPUType, "node": p.Node}})
}
