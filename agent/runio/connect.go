package runio

import (
	"context"
	"net"
	"time"

	"berth/model"
)

const (
	// firstConnectTimeout is short because a loopback connection is immediate, unless its SYN was dropped.
	firstConnectTimeout = 10 * time.Millisecond
	// maxBacklogWait is shorter than the proxy's dial timeout, so that the proxy learns why the connection failed.
	maxBacklogWait = 5 * time.Second
)

var errBacklogFull = model.Errorf(model.CodeTooManyRequests, "service is too busy to accept connections")

// connect opens a connection to a port in a run's container.
//
// When a sleeping service wakes up, all the requests that were waiting for it arrive at once. Concurrent handshakes can
// then overrun the listen backlog: they appear to succeed, but the kernel resets the connections after the request is
// sent, when it's too late to retry. So connections for a service's requests are opened one at a time, because a lone
// handshake succeeds only if the backlog has space.
func (s *Server) connect(ctx context.Context, run string, port int, use model.PortUse) (net.Conn, error) {
	if !use.IsRequest() {
		return s.cfg.Networks.Dial(ctx, run, port)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, maxBacklogWait, errBacklogFull)
	defer cancel()

	unlock, err := s.connecting.Lock(ctx, run)
	if err != nil {
		return nil, err
	}
	defer unlock()

	// Retry with short timeouts, because the kernel would wait a full second before resending a dropped SYN.
	for timeout := firstConnectTimeout; ctx.Err() == nil; timeout *= 2 {
		attemptCtx, cancelAttempt := context.WithTimeout(ctx, timeout)
		conn, err := s.cfg.Networks.Dial(attemptCtx, run, port)
		timedOut := err != nil && attemptCtx.Err() != nil
		cancelAttempt()
		if !timedOut {
			return conn, err
		}
	}
	return nil, context.Cause(ctx)
}
