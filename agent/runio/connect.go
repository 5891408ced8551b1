package runio

import (
	"context"
	"net"
	"time"

	"berth/model"
)

const (
	firstConnectTimeout = 10 * time.Millisecond // on loopback, a connection is either immediate or its SYN was dropped
	maxBacklogWait      = 5 * time.Second       // less than the proxy's dial timeout, so that it learns the cause
)

var errBacklogFull = model.Errorf(model.CodeTooManyRequests, "service is too busy to accept connections")

// connect opens the connections for a service's requests one at a time. A wake releases all held requests at once, and
// concurrent handshakes can overrun the listen backlog: they succeed, but the kernel resets them after the request is
// sent, when it's too late to retry. A single handshake succeeds only if the backlog has room.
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

	for timeout := firstConnectTimeout; ctx.Err() == nil; timeout *= 2 { // the kernel would wait a second to retry
		attempt, cancel := context.WithTimeout(ctx, timeout)
		conn, err := s.cfg.Networks.Dial(attempt, run, port)
		hasTimedOut := err != nil && attempt.Err() != nil
		cancel()
		if !hasTimedOut {
			return conn, err
		}
	}
	return nil, context.Cause(ctx)
}
