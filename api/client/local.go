package client

import (
	"context"
	"io"
	"net/http"
	"slices"

	"berth/model"
)

// LocalView returns the runs of the node behind the control socket, in Options.Workspace if that is set. The view is
// empty if the node can answer for the whole cluster, or if the client doesn't use a control socket.
func (c *Client) LocalView(ctx context.Context) (model.LocalView, error) {
	if c.options.Addr != "" || c.options.Token != "" {
		return model.LocalView{}, nil
	}

	view, err := requestObject[model.LocalView](ctx, c, request{
		method: http.MethodGet,
		path:   "/local/runs",
		atRoot: true,
	})
	if model.CodeOf(err) == model.CodeNotFound { // the demo, or an older berthd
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

// LocalLogs writes the output of run o.Run to w, reading it directly from the node behind the control socket.
func (c *Client) LocalLogs(ctx context.Context, o LogOptions, w io.Writer) error {
	return c.download(ctx, request{
		method: http.MethodGet,
		path:   path("local", "runs", o.Run, "logs"),
		atRoot: true,
		query:  o.query(),
	}, w)
}
