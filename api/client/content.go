package client

import (
	"context"
	"errors"
	"io"
	"net/http"

	"berth/internal/stream"
	"berth/model"
	"berth/model/listing"
	"berth/model/oci"
)

// LogOptions select the output of an instance. The zero value selects all output of the latest run.
type LogOptions struct {
	Run        string // id; empty: the latest
	Previous   bool   // the run before the latest one
	Follow     bool   // continue until the run ends
	Tail       *int   // number of lines from the end; nil: all lines
	Since      string // only newer lines: a time (RFC 3339), or a duration before now such as 10m
	Timestamps bool   // each line begins with its time in UTC
}

// Logs writes the output of an instance to w.
func (c *Client) Logs(ctx context.Context, ref string, o LogOptions, w io.Writer) error {
	_, err := c.streamLogs(ctx, ref, o, w)
	return err
}

// streamLogs is Logs. opened reports whether the daemon accepted the request.
func (c *Client) streamLogs(ctx context.Context, ref string, o LogOptions, w io.Writer) (opened bool, err error) {
	query := params{"run": o.Run, "previous": o.Previous, "follow": o.Follow, "tail": o.Tail, "since": o.Since, "timestamps": o.Timestamps}
	res, err := c.send(ctx, request{method: http.MethodGet, path: path("instances", ref, "logs"), query: query})
	if err != nil {
		return false, err
	}
	return true, c.copyBody(ctx, res, w)
}

// CopyFrom writes a file or directory of a container to w as a tar archive. The names in the
// archive begin with the last element of from.
func (c *Client) CopyFrom(ctx context.Context, ref, from string, w io.Writer) error {
	return c.download(ctx, request{method: http.MethodGet, path: path("instances", ref, "files"), query: params{"path": from}}, w)
}

// Files describes a file or directory of a container, and the files in the directory.
func (c *Client) Files(ctx context.Context, ref, name string) (*listing.Listing, error) {
	return requestObject[listing.Listing](ctx, c, request{method: http.MethodGet,
		path: path("instances", ref, "files", "list"), query: params{"path": name}})
}

// CopyTo unpacks a tar archive into a directory of a container. The request is never repeated.
func (c *Client) CopyTo(ctx context.Context, ref, dir string, archive io.Reader) error {
	return c.do(ctx, request{method: http.MethodPut, path: path("instances", ref, "files"), query: params{"path": dir}, stream: archive})
}

// download streams a response to w.
func (c *Client) download(ctx context.Context, r request, w io.Writer) error {
	res, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	return c.copyBody(ctx, res, w)
}

// copyBody writes the body of a response to w and closes the body.
func (c *Client) copyBody(ctx context.Context, res *http.Response, w io.Writer) error {
	defer res.Body.Close()
	return c.interruptedError(ctx, stream.CopyBody(w, res))
}

// interruptedError explains an error of a streamed response if the connection has broken.
func (c *Client) interruptedError(ctx context.Context, err error) error {
	switch {
	case !errors.Is(err, stream.ErrBroken):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return model.Errorf(model.CodeUnavailable, "the connection to berthd at %s was interrupted: %v", c.options.displayAddress(), err)
}

// InstanceAccess returns the endpoints of an instance with their secrets.
func (c *Client) InstanceAccess(ctx context.Context, ref string) (*model.InstanceEndpoints, error) {
	return requestObject[model.InstanceEndpoints](ctx, c, request{method: http.MethodGet, path: path("instances", ref, "access")})
}

// PullImage makes a node pull an image and returns the image. progress, if not nil, is called with
// the progress.
func (c *Client) PullImage(ctx context.Context, p model.PullImageRequest, progress func(oci.PullProgress)) (*model.NodeImage, error) {
	res, err := c.send(ctx, request{method: http.MethodPost, path: "/images/pull", body: p})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	image, err := stream.ReadPull(res, progress)
	return image, c.interruptedError(ctx, err)
}

// PrefetchImage makes nodes get an image. each is called with the progress and the result of each node.
func (c *Client) PrefetchImage(ctx context.Context, p model.PrefetchImageRequest, each func(model.PrefetchEvent)) error {
	return requestLines(ctx, c, request{method: http.MethodPost, path: "/images/prefetch", body: p}, func(e model.PrefetchEvent) bool {
		each(e)
		return true
	})
}

// Results writes the files that a run has left in $BERTH_RESULTS to w as a tar archive of one directory.
func (c *Client) Results(ctx context.Context, run string, w io.Writer) error {
	return c.download(ctx, request{method: http.MethodGet, path: path("runs", run, "results")}, w)
}
