package client

import (
	"context"
	"net/http"
	"time"

	"berth/model/timeline"
)

// Timeline returns the runs, load and outages of each GPU in a period.
func (c *Client) Timeline(ctx context.Context, q timeline.Query) (*timeline.Timeline, error) {
	query := params{"step": q.StepSeconds, "node": q.Node, "instance": q.Instance}
	if !q.From.IsZero() {
		query["from"] = q.From.UTC().Format(time.RFC3339Nano)
	}
	if !q.To.IsZero() {
		query["to"] = q.To.UTC().Format(time.RFC3339Nano)
	}

	return requestObject[timeline.Timeline](ctx, c, request{
		method: http.MethodGet,
		path:   path("timeline"),
		query:  query,
	})
}
