package client

import (
	"context"
	"io"
	"net/http"

	"berth/model"
)

// Status returns the overview of the cluster as this daemon sees it.
func (c *Client) Status(ctx context.Context) (*model.Overview, error) {
	return requestObject[model.Overview](ctx, c, request{method: http.MethodGet, path: "/status"})
}

// UngroupedStatus is like Status, but returns one warning per object, even if many objects have the same problem.
func (c *Client) UngroupedStatus(ctx context.Context) (*model.Overview, error) {
	return requestObject[model.Overview](ctx, c, request{
		method: http.MethodGet,
		path:   "/status",
		query:  params{"all": true},
	})
}

// Version returns the daemon's version.
func (c *Client) Version(ctx context.Context) (*model.VersionInfo, error) {
	return requestObject[model.VersionInfo](ctx, c, request{method: http.MethodGet, path: "/version", atRoot: true})
}

// Servers returns the cluster's servers as the leader sees them.
func (c *Client) Servers(ctx context.Context) ([]model.Server, error) {
	// All servers fit on one page.
	page, err := collection[model.Server](c, "cluster", "servers").List(ctx, ListOptions{})
	if err != nil {
		return nil, err
	}
	return page.Items, nil
}

// CreateJoinToken creates a token that new nodes use to join the cluster.
func (c *Client) CreateJoinToken(
	ctx context.Context, token model.CreateJoinTokenRequest,
) (*model.IssuedJoinToken, error) {
	return requestObject[model.IssuedJoinToken](ctx, c, request{
		method: http.MethodPost,
		path:   "/cluster/tokens",
		body:   token,
	})
}

// SaveSnapshot writes a snapshot of the cluster's state to w, in the format that RestoreSnapshot
// reads. If it fails, discard whatever was written.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return c.download(ctx, request{method: http.MethodGet, path: "/cluster/snapshot", download: true}, w)
}

// RestoreSnapshot replaces the cluster's state with a snapshot. If dryRun is set, it only reports what would change.
// The request is never retried.
func (c *Client) RestoreSnapshot(ctx context.Context, file io.Reader, dryRun bool) (*model.RestoreResult, error) {
	return requestObject[model.RestoreResult](ctx, c, request{
		method: http.MethodPost,
		path:   "/cluster/snapshot",
		query:  params{"dry_run": dryRun},
		stream: file,
	})
}

// ResetClock sets the cluster's time back to the leader's clock if the cluster's time is ahead.
func (c *Client) ResetClock(ctx context.Context) (*model.ClockReset, error) {
	return requestObject[model.ClockReset](ctx, c, request{method: http.MethodPost, path: "/cluster/clock/reset"})
}

// Cluster returns the cluster with its limits.
func (c *Client) Cluster(ctx context.Context) (*model.Cluster, error) {
	return requestObject[model.Cluster](ctx, c, request{method: http.MethodGet, path: "/cluster"})
}

// UpdateCluster changes the cluster's settings. If ifIndex isn't 0, the update succeeds only if the cluster's
// ModifyIndex still equals ifIndex, which guards against concurrent changes.
func (c *Client) UpdateCluster(
	ctx context.Context, change model.UpdateClusterRequest, ifIndex uint64,
) (*model.Cluster, error) {
	return requestObject[model.Cluster](ctx, c, request{
		method: http.MethodPatch,
		path:   "/cluster",
		header: ifMatch(ifIndex),
		body:   change,
	})
}
