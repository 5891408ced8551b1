package nodeapi

import (
	"context"

	"berth/cluster/link"
	"berth/gpu"
	"berth/model"
	"berth/model/oci"
)

// Client calls a Server on another host. Client and Server have the same methods.
type Client struct {
	call          CallFunc
	onClusterInfo func(ClusterInfo)
}

// CallFunc sends a request to a server of the cluster. Each request may be sent again to
// another server although the first server has carried it out.
type CallFunc func(ctx context.Context, path string, in, out any) error

// IsBulk reports whether a request belongs to a bulk transfer.
func IsBulk(path string) bool { return path == pathBlob || path == pathUpload }

// NewClient returns a Client with a function for its requests. onClusterInfo gets the answer to each heartbeat.
func NewClient(call CallFunc, onClusterInfo func(ClusterInfo)) *Client {
	return &Client{call: call, onClusterInfo: onClusterInfo}
}

// Assignments is Server.Assignments.
func (c *Client) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	var out wireAssignments
	err := c.call(ctx, pathAssignments, after, &out)
	return out.view(), err
}

// Report is Server.Report.
func (c *Client) Report(ctx context.Context, r model.Report) error {
	return c.call(ctx, pathReport, r, &struct{}{})
}

// GoAhead asks for the permission to start the container of a run, see Server.GoAhead.
func (c *Client) GoAhead(ctx context.Context, runID string, sent model.BootTimestamp) (model.GoAheadAnswer, error) {
	var out model.GoAheadAnswer
	err := c.call(ctx, pathGoAhead, goAheadRequest{runID, sent}, &out)
	return out, err
}

// Heartbeat is Server.Heartbeat.
func (c *Client) Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	var out ClusterInfo
	err := c.call(ctx, pathHeartbeat, heartbeat, &out)
	if err == nil {
		c.onClusterInfo(out)
	}
	return err
}

// ReadBlob is Server.ReadBlob.
func (c *Client) ReadBlob(ctx context.Context, request model.BlobRequest) (part oci.BlobPart, err error) {
	err = c.call(ctx, pathBlob, request, &part)
	return part, err
}

// ReadUpload is Server.ReadUpload.
func (c *Client) ReadUpload(ctx context.Context, runID string, offset int64) (data []byte, err error) {
	err = c.call(ctx, pathUpload, uploadRequest{runID, offset}, (*link.RawBytes)(&data))
	return data, err
}
