package client

import (
	"context"
	"net/http"

	"github.com/coder/websocket"

	"berth/model"
	"berth/model/process"
	"berth/model/stream"
)

// Exec runs a process in an instance's container and returns its exit code. Canceling ctx terminates the process.
// Exec returns even if a read from streams.Stdin is still blocked.
func (c *Client) Exec(
	ctx context.Context, ref string, spec process.ExecSpec, streams process.ExecStreams,
) (code int, err error) {
	ws, err := c.upgrade(ctx, path("instances", ref, "exec"), nil)
	if err != nil {
		return 0, err
	}
	return stream.Exec(ctx, ws, spec, streams)
}

// Forward connects to a port of a container. The caller closes the connection; ctx only limits the
// time to connect.
func (c *Client) Forward(ctx context.Context, ref string, port int) (model.Stream, error) {
	ws, err := c.upgrade(ctx, path("instances", ref, "forward"), params{"port": port})
	if err != nil {
		return nil, err
	}
	return stream.Connection(ws), nil
}

// upgrade opens a WebSocket. If the daemon rejects the request, upgrade returns the daemon's error.
func (c *Client) upgrade(ctx context.Context, path string, query params) (*websocket.Conn, error) {
	address := c.base + apiPath + path + query.String()
	header := c.buildHeader(ctx, request{method: http.MethodGet})

	ws, refusal, err := stream.Dial(ctx, c.http.Transport, address, header, decodeProblem)
	if refusal != nil {
		return nil, refusal
	}
	if err != nil {
		return nil, c.connectionError(ctx, err)
	}
	return ws, nil
}
