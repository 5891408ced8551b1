package client

import (
	"context"
	"net/http"

	"berth/model"
	"berth/model/jobmetrics"
)

// StartInstance starts a stopped or failed instance. A running instance is unchanged.
func (c *Client) StartInstance(ctx context.Context, ref string) (*model.Instance, error) {
	return c.Instances.Do(ctx, ref, "start")
}

// StartOptions select what to reset when an instance starts, instead of carrying it over from its earlier runs.
type StartOptions struct {
	FreshVolume bool // start with an empty volume; the previous volume is detached and follows its storage policy
	FreshRoot   bool // start with the image's files; changes outside the data directory are set aside
	Pull        bool // update to the image that the image name currently refers to
}

// StartInstanceWith is like StartInstance, but takes options.
func (c *Client) StartInstanceWith(ctx context.Context, ref string, o StartOptions) (*model.Instance, error) {
	return requestObject[model.Instance](ctx, c, request{
		method: http.MethodPost,
		path:   path("instances", ref, "start"),
		query:  params{"fresh_volume": o.FreshVolume, "fresh_root": o.FreshRoot, "pull": o.Pull},
	})
}

// StopInstance stops an instance. A stopped instance is unchanged.
func (c *Client) StopInstance(ctx context.Context, ref string) (*model.Instance, error) {
	return c.Instances.Do(ctx, ref, "stop")
}

// SleepService puts a service to sleep once its open requests have finished. A sleeping service is unchanged.
func (c *Client) SleepService(ctx context.Context, ref string) (*model.Instance, error) {
	return c.Instances.Do(ctx, ref, "sleep")
}

// RestartInstance stops an instance and starts it again.
func (c *Client) RestartInstance(ctx context.Context, ref string) (*model.Instance, error) {
	return c.Instances.Do(ctx, ref, "restart")
}

// UpdateImage is like RestartInstance, but switches to the image that the instance's image name currently refers to.
func (c *Client) UpdateImage(ctx context.Context, ref string) (*model.Instance, error) {
	return requestObject[model.Instance](ctx, c, request{
		method: http.MethodPost,
		path:   path("instances", ref, "restart"),
		query:  params{"pull": true},
	})
}

// DeleteInstance deletes an instance. Its name can be reused immediately. Its ID stays valid until the run has
// finished, so use the ID to wait for the deletion.
func (c *Client) DeleteInstance(ctx context.Context, ref string) (*model.Instance, error) {
	return requestObject[model.Instance](ctx, c, request{method: http.MethodDelete, path: path("instances", ref)})
}

// ExplainInstance returns why an instance is in its current state.
func (c *Client) ExplainInstance(ctx context.Context, ref string) (*model.Explanation, error) {
	return requestObject[model.Explanation](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", ref, "explain"),
	})
}

// InstanceOverrides returns the settings that were chosen for an instance, or CodeNotFound if they aren't known.
func (c *Client) InstanceOverrides(ctx context.Context, ref string) (*model.Overrides, error) {
	return requestObject[model.Overrides](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", ref, "overrides"),
	})
}

// InstanceRuns returns the runs of one instance, oldest first.
func (c *Client) InstanceRuns(ref string) Collection[model.Run] {
	return collection[model.Run](c, "instances", ref, "runs")
}

// PutTemplate creates or replaces a template.
func (c *Client) PutTemplate(ctx context.Context, t model.Template) (*model.Template, error) {
	return requestObject[model.Template](ctx, c, request{
		method: http.MethodPut,
		path:   path("templates", t.Name),
		body:   t,
	})
}

// MetricsHistory returns the resource usage of an instance's current run over the last hour.
func (c *Client) MetricsHistory(ctx context.Context, id string) (*model.MetricsHistory, error) {
	return requestObject[model.MetricsHistory](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", id, "utilization"),
	})
}

// RunMetrics returns the current resource usage of a workspace's running instances. Pass "*" for all workspaces.
func (c *Client) RunMetrics(ctx context.Context, workspace string) (*model.RunMetrics, error) {
	return requestObject[model.RunMetrics](ctx, c, request{
		method: http.MethodGet,
		path:   "/runs/metrics",
		query:  ListOptions{Workspace: workspace}.query(),
	})
}

// PruneJobs deletes finished jobs from a workspace, along with all their files. r lists up to model.MaxPrunedJobs
// job IDs.
func (c *Client) PruneJobs(ctx context.Context, workspace string, r model.PruneRequest) error {
	return c.do(ctx, request{method: http.MethodPost, path: path("workspaces", workspace, "prune"), body: r})
}

// Metrics returns a job's training metrics. For a job array, it has one item per task.
func (c *Client) Metrics(job string) Collection[jobmetrics.Report] {
	return collection[jobmetrics.Report](c, "instances", job, "metrics")
}

// InstanceAccess returns the endpoints of an instance with their secrets.
func (c *Client) InstanceAccess(ctx context.Context, ref string) (*model.InstanceEndpoints, error) {
	return requestObject[model.InstanceEndpoints](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", ref, "access"),
	})
}

// InstanceAddresses is like InstanceAccess, but returns only the names of the secrets, so the request isn't audited.
func (c *Client) InstanceAddresses(ctx context.Context, ref string) (*model.InstanceEndpoints, error) {
	return requestObject[model.InstanceEndpoints](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", ref, "access"),
		query:  params{"hide_secrets": true},
	})
}
