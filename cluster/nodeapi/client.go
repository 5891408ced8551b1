package nodeapi

import (
	"context"

	"berth/cluster/link"
	"berth/gpu"
	"berth/model"
	"berth/model/oci"
)

// Client calls a Server on another node. Client and Server have the same methods.
type Client struct {
	call          CallFunc
	onClusterInfo func(ClusterInfo)
}

// CallFunc sends a request to one of the cluster's servers. It may resend the request to another server even if the
// first one has already carried it out.
type CallFunc func(ctx context.Context, path string, in, out any) error

// IsBulk reports whether requests to path carry large amounts of data, namely image blobs or uploaded files.
func IsBulk(path string) bool { return path == pathBlob || path == pathUpload }

// NewClient returns a Client that sends its requests with call, and passes each heartbeat's response to onClusterInfo.
func NewClient(call CallFunc, onClusterInfo func(ClusterInfo)) *Client {
	return &Client{call: call, onClusterInfo: onClusterInfo}
}

// Assignments returns the work assigned to the node. See Server.Assignments for the meaning of after.
func (c *Client) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	var out wireAssignments
	err := c.call(ctx, pathAssignments, after, &out)
	return out.view(), err
}

// Report sends the agent's observations to the cluster. If it returns nil, they have been committed.
func (c *Client) Report(ctx context.Context, r model.Report) error {
	return c.call(ctx, pathReport, r, &struct{}{})
}

// GoAhead asks for permission to start a run's container. See Server.GoAhead for when the permission expires.
func (c *Client) GoAhead(ctx context.Context, runID string, sent model.BootTimestamp) (model.GoAheadAnswer, error) {
	var out model.GoAheadAnswer
	err := c.call(ctx, pathGoAhead, goAheadRequest{runID, sent}, &out)
	return out, err
}

// Heartbeat sends a heartbeat to the leader, by way of a server.
func (c *Client) Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	var out ClusterInfo
	if err := c.call(ctx, pathHeartbeat, heartbeat, &out); err != nil {
		return err
	}
	c.onClusterInfo(out)
	return nil
}

// ReadBlob returns part of an image blob from elsewhere in the cluster. See Server.ReadBlob for details.
func (c *Client) ReadBlob(ctx context.Context, request model.BlobRequest) (part oci.BlobPart, err error) {
	err = c.call(ctx, pathBlob, request, &part)
	return part, err
}

// ReadUpload returns part of the archive that a user uploaded for a run, starting at offset. It returns no data at the
// end of the archive.
func (c *Client) ReadUpload(ctx context.Context, runID string, offset int64) (data []byte, err error) {
	err = c.call(ctx, pathUpload, uploadRequest{runID, offset}, (*link.RawBytes)(&data))
	return data, err
}
