package connlimit

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// ServeShared calls h for a request from a trusted proxy, whose connection many clients share. The limiter stops
// counting the connection. Instead, the request counts as a connection from r.RemoteAddr. To free a slot, the limiter
// aborts only this request, and leaves the shared connection open.
func ServeShared(h http.Handler, w http.ResponseWriter, r *http.Request) {
	shared := FromContext(r.Context())
	if shared == nil {
		h.ServeHTTP(w, r)
		return
	}

	shared.StopCounting()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	request := &requestConn{Conn: shared, cancel: cancel, control: http.NewResponseController(w)}
	defer request.detach()

	counted := shared.limiter.add(request, r.RemoteAddr)
	if counted == nil {
		panic(http.ErrAbortHandler) // the server is shutting down
	}
	defer counted.StopCounting()

	ctx = context.WithValue(ctx, contextKey{}, counted)
	h.ServeHTTP(w, r.WithContext(ctx))
}

// requestConn makes a single request on a shared connection look like a connection to the limiter.
type requestConn struct {
	net.Conn
	cancel context.CancelFunc

	mu      sync.Mutex
	control *http.ResponseController // nil once the handler has returned
}

// Close aborts the request, even if its handler is blocked on the client.
func (c *requestConn) Close() error {
	c.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.control != nil {
		// An expired deadline unblocks the handler. These calls fail only if the connection is already closed.
		_ = c.control.SetReadDeadline(time.Now())
		_ = c.control.SetWriteDeadline(time.Now())
	}
	return nil
}

// detach prevents a late Close from aborting the connection's next request.
func (c *requestConn) detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.control = nil
}
