package client

import (
	"context"
	"io"
	"net/http"

	"berth/model"
	"berth/model/listing"
)

// CopyFrom writes the file or directory at the path from, in an instance's container, to w as a tar archive.
// The names in the archive start with the last element of that path.
func (c *Client) CopyFrom(ctx context.Context, ref, from string, w io.Writer) error {
	return c.download(ctx, request{
		method:   http.MethodGet,
		path:     path("instances", ref, "files"),
		query:    params{"path": from},
		download: true,
	}, w)
}

// Files describes a file in a container, or a directory and its entries.
func (c *Client) Files(ctx context.Context, ref, name string) (*listing.Listing, error) {
	return requestObject[listing.Listing](ctx, c, request{
		method: http.MethodGet,
		path:   path("instances", ref, "files", "list"),
		query:  params{"path": name},
	})
}

// CopyTo unpacks a tar archive into a directory in a container. The request is never retried.
func (c *Client) CopyTo(ctx context.Context, ref, dir string, archive io.Reader) error {
	return c.do(ctx, request{
		method: http.MethodPut,
		path:   path("instances", ref, "files"),
		query:  params{"path": dir},
		stream: archive,
	})
}

// Results writes the files that a run has left in $BERTH_RESULTS to w as a tar archive of one directory.
func (c *Client) Results(ctx context.Context, run string, w io.Writer) error {
	return c.download(ctx, request{method: http.MethodGet, path: path("runs", run, "results"), download: true}, w)
}

// ResultsSize returns the size of the files that Results would download.
func (c *Client) ResultsSize(ctx context.Context, run string) (*model.ResultsSize, error) {
	return requestObject[model.ResultsSize](ctx, c, request{
		method: http.MethodGet,
		path:   path("runs", run, "results", "size"),
	})
}

// Upload stores the files for a new instance, given as a gzipped tar archive. The request is never retried.
func (c *Client) Upload(ctx context.Context, archive io.Reader) (*model.Upload, error) {
	return requestObject[model.Upload](ctx, c, request{method: http.MethodPost, path: "/uploads", stream: archive})
}

// UploadChunks lists the chunks of data that the daemon already has for the named directory, so that the next upload
// of that directory doesn't have to send them again.
func (c *Client) UploadChunks(ctx context.Context, name string) (*model.UploadChunks, error) {
	return requestObject[model.UploadChunks](ctx, c, request{
		method: http.MethodGet,
		path:   "/uploads/chunks",
		query:  params{"name": name},
	})
}
