package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"berth/model"
)

// ImportOptions say where an image archive is imported.
type ImportOptions struct {
	Node string // id or name; empty: the daemon's host
	Name string // the image's reference; empty: the reference in the archive
}

// ImportImage streams an OCI archive to a node and returns the imported images. progress, if not
// nil, is called with the number of bytes sent. The request is never repeated.
func (c *Client) ImportImage(ctx context.Context, archive io.Reader, o ImportOptions, progress func(sent int64)) ([]model.NodeImage, error) {
	if progress != nil {
		archive = &progressReader{Reader: archive, progress: progress}
	}

	page, err := requestObject[Page[model.NodeImage]](ctx, c, request{
		method: http.MethodPost,
		path:   "/images",
		query:  params{"node": o.Node, "name": o.Name},
		stream: archive,
	})

	if err != nil {
		return nil, err
	}
	return page.Items, nil
}

type progressReader struct {
	io.Reader
	sent     int64
	progress func(int64)
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.sent += int64(n)
	r.progress(r.sent)
	return n, err
}

// SaveImage saves what is installed in an instance as an image of the caller. instance is an id or a name. OnNotice gets
// what the image lacks.
func (c *Client) SaveImage(ctx context.Context, instance string, r model.SaveImageRequest) (*model.ImageOnNode, error) {
	return requestObject[model.ImageOnNode](ctx, c, request{
		method: http.MethodPost,
		path:   "/instances/" + url.PathEscape(instance) + "/image",
		body:   r,
	})
}

// PublishImage lets all members of the workspace use an image of the caller. The result has the name that they use.
func (c *Client) PublishImage(ctx context.Context, r model.PublishImageRequest) (*model.ImageOnNode, error) {
	return requestObject[model.ImageOnNode](ctx, c, request{method: http.MethodPost, path: "/images/publish", body: r})
}

// RemoveImage removes an image's reference from a node. An empty node means all nodes, and the daemon's host for an image of
// the cluster. owner is the user to whom the image belongs; empty: the caller, or else the workspace or the cluster.
func (c *Client) RemoveImage(ctx context.Context, reference, node, owner string) error {
	return c.do(ctx, request{
		method: http.MethodDelete,
		path:   "/images",
		query:  params{"reference": reference, "owner": owner, "node": node},
	})
}

// PullImage pulls an image to nodes. each, if not nil, gets the progress and the result of each node. The error joins the
// errors of all nodes; the image is returned if any node has it.
func (c *Client) PullImage(ctx context.Context, p model.PullImageRequest, each func(model.NodePullEvent)) (image *model.NodeImage, err error) {
	var errs []error
	err = requestLines(ctx, c, request{
		method: http.MethodPost,
		path:   "/images/pull",
		body:   p,
	}, func(e model.NodePullEvent) bool {
		if image = cmp.Or(image, e.Image); e.Error != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", e.Node, e.Error))
		}
		if each != nil {
			each(e)
		}
		return true
	})

	slices.SortFunc(errs, func(x, y error) int { return cmp.Compare(x.Error(), y.Error()) })
	return image, errors.Join(append(errs, err)...)
}
