package client

import (
	"context"
	"io"
	"net/http"
	"slices"

	"berth/model"
)

// LocalView returns the runs on the local node, which the node can report on its control socket without help from the
// cluster. If Options.Workspace is set, only that workspace's runs are included.
//
// The view is a fallback, so it's empty while the node can answer requests about the whole cluster. It's also empty if
// the client doesn't use the control socket.
func (c *Client) LocalView(ctx context.Context) (model.LocalView, error) {
	if c.options.Addr != "" || c.options.Token != "" {
		return model.LocalView{}, nil
	}

	view, err := requestObject[model.LocalView](ctx, c, request{
		method: http.MethodGet,
		path:   "/local/runs",
		atRoot: true,
	})
	if model.CodeOf(err) == model.CodeNotFound { // the demo doesn't have this route
		return model.LocalView{}, nil
	}
	if err != nil {
		return model.LocalView{}, err
	}

	if slug := c.options.Workspace; slug != "" {
		view.Runs = slices.DeleteFunc(view.Runs, func(r model.LocalRun) bool { return r.Workspace != slug })
	}
	return *view, nil
}

// LocalLogs writes the output of run o.Run to w, reading it directly from the local node through the control socket.
func (c *Client) LocalLogs(ctx context.Context, o LogOptions, w io.Writer) error {
	return c.download(ctx, request{
		method: http.MethodGet,
		path:   path("local", "runs", o.Run, "logs"),
		atRoot: true,
		query:  o.query(),
	}, w)
}
