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
// ends only this request, and doesn't close the shared connection.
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
		panic(http.ErrAbortHandler) // the server shuts down
	}
	defer counted.StopCounting()
	h.ServeHTTP(w, r.WithContext(context.WithValue(ctx, contextKey{}, counted)))
}

// requestConn is one request of a shared connection.
type requestConn struct {
	net.Conn
	cancel context.CancelFunc

	mu      sync.Mutex
	control *http.ResponseController // nil after the end of the handler
}

// Close ends the request, also if its handler waits for the client.
func (c *requestConn) Close() error {
	c.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.control != nil { // the calls fail only if the connection is closed
		_ = c.control.SetReadDeadline(time.Now())
		_ = c.control.SetWriteDeadline(time.Now())
	}
	return nil
}

// detach keeps a late Close from ending the next request of the connection.
func (c *requestConn) detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.control = nil
}
