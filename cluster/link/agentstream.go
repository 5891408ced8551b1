package link

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/coder/websocket"

	"berth/model"
	"berth/model/process"
	"berth/model/stream"
)

// Processes and forwarded ports in another node's containers are reached through a WebSocket to that node's agent.
// For Exec and Dial, this server is the WebSocket client. For ServeStream, it's a proxy for the user's client.

func (a *agent) Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (int, error) {
	ws, err := a.openStream(ctx, stream.Target{Run: run})
	if err != nil {
		return 0, err
	}
	code, err := stream.Exec(ctx, ws, spec, streams)
	return code, streamError(ctx, err, "run command")
}

func (a *agent) Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error) {
	ws, err := a.openStream(ctx, stream.Target{Run: run, Port: port, Use: use})
	if err != nil {
		return nil, err
	}
	return stream.Connection(ws), nil
}

func streamURL(to stream.Target) string {
	query := url.Values{
		"run":      {to.Run},
		"port":     {strconv.Itoa(to.Port)},
		"use":      {string(to.Use)},
		"terminal": {to.Terminal},
	}
	return peerURL + pathStream + "?" + query.Encode()
}

func (a *agent) openStream(ctx context.Context, to stream.Target) (*websocket.Conn, error) {
	traced, failureKind := traceConn(ctx)
	readRefusal := func(res *http.Response) error { return readError(res, pathStream) }
	ws, refusal, err := stream.Dial(traced, a.http.Transport, streamURL(to), nil, readRefusal)
	if refusal != nil { // the node responded with an error
		return nil, refusal
	}
	if err != nil {
		return nil, newUnavailable(failureKind(), rootCause(ctx, err), "call "+pathStream)
	}
	return ws, nil
}

// webSocketHeaders are the only headers that ServeStream forwards, in either direction. A compromised node could use
// other headers to change what a browser does.
var webSocketHeaders = []string{
	"Connection",
	"Upgrade",
	"Sec-Websocket-Key",
	"Sec-Websocket-Version",
	"Sec-Websocket-Accept",
}

func copyWebSocketHeaders(to, from http.Header) {
	for _, name := range webSocketHeaders {
		if values := from.Values(name); len(values) > 0 {
			to[name] = values
		}
	}
}

// ServeStream implements stream.RemoteNode. It proxies the WebSocket request r to the node, and then relays bytes in
// both directions.
func (a *agent) ServeStream(w http.ResponseWriter, r *http.Request, to stream.Target) error {
	ctx := r.Context()
	traced, failureKind := traceConn(ctx)
	request, err := http.NewRequestWithContext(traced, http.MethodGet, streamURL(to), nil)
	if err != nil {
		return fmt.Errorf("call %s: %w", pathStream, err)
	}

	// Forward the client's upgrade request to the node.
	copyWebSocketHeaders(request.Header, r.Header)
	res, err := a.http.Transport.RoundTrip(request)
	if err != nil {
		return newUnavailable(failureKind(), rootCause(ctx, err), "call "+pathStream)
	}
	defer res.Body.Close()

	// After a successful upgrade, the response body is the connection itself.
	node, writable := res.Body.(io.ReadWriteCloser)
	if !writable || res.StatusCode != http.StatusSwitchingProtocols {
		return peerError(ctx, readError(res, pathStream), pathStream)
	}

	// The node agreed, so take over the client's connection and complete its upgrade too.
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return model.Errorf(model.CodeMalformed, "can't upgrade to WebSocket: %v", err)
	}

	copyWebSocketHeaders(w.Header(), res.Header)
	upgrade := http.Response{StatusCode: res.StatusCode, ProtoMajor: 1, ProtoMinor: 1, Header: w.Header()}
	err = upgrade.Write(buffered)
	if err == nil {
		err = buffered.Flush()
	}
	if err != nil {
		_ = client.Close() // the client is gone, so there's nobody to report the error to
		return nil
	}

	stream.Relay(ctx, client, buffered, node)
	return nil
}
