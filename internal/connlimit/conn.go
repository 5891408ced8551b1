package connlimit

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"time"
)

// Conn is a connection that a Limiter counts until Close: first in the pool of anonymous clients, and after SetClient
// in the pool of authenticated clients. A full pool closes its longest unused connection. SetClient, ClearClient and
// StopCounting accept a nil Conn, and do nothing then.
type Conn struct {
	net.Conn
	limiter *Limiter
	address string // name of the client's address, see NameOfAddress

	// The mutex of the limiter protects the fields below.
	timer   *time.Timer   // closes the connection of an anonymous client; nil: never started
	pool    *pool         // counts the connection; nil: no limit counts the connection
	clients []string      // names for which the pool counts the connection
	element *list.Element // of pool.conns
	busy    bool          // an authenticated client waits for an answer: a full pool doesn't close the connection
	// requests is the number of requests that are being handled: more than one only with HTTP/2.
	requests int
}

// weight returns how many connections the connection counts as.
func (c *Conn) weight() int { return max(1, c.requests) }

// countRequest adds a number to the open requests of the connection: 1 when a request begins, -1 when it ends.
func (c *Conn) countRequest(number int) {
	if c == nil {
		return
	}
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	before := c.weight()
	c.requests += number
	if c.pool != nil {
		c.pool.count(c.clients, c.weight()-before)
	}
}

// CountRequests returns a handler that calls h. An HTTP/2 connection can have hundreds of requests at a time, so
// it counts as a connection for each of them.
func CountRequests(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := FromContext(r.Context())
		c.countRequest(1)
		defer c.countRequest(-1)
		h.ServeHTTP(w, r)
	})
}

// SetClient counts the connection for an authenticated client. SetClient returns false if this client, or all
// clients together, have too many open requests. A client can have two names, such as a workspace and a user in
// this workspace. The second name may have half of the connections that the first name may have.
func (c *Conn) SetClient(names ...string) bool {
	return c == nil || c.limiter.move(c, &c.limiter.authenticated, names...)
}

// ClearClient counts the connection for an anonymous client again.
func (c *Conn) ClearClient() {
	if c != nil {
		c.limiter.move(c, &c.limiter.anonymous, c.address)
	}
}

// StopCounting removes the connection from the limiter, for connections that other code limits.
func (c *Conn) StopCounting() {
	if c != nil {
		c.limiter.move(c, nil)
	}
}

// Close closes the connection at once, without waiting for a client that doesn't read.
func (c *Conn) Close() error {
	c.StopCounting()
	return c.Conn.Close()
}

// leavePool also stops the timer. The caller holds the mutex of the limiter.
func (c *Conn) leavePool() {
	if c.pool == nil {
		return
	}
	c.stopTimer()
	c.pool.conns.Remove(c.element)
	c.pool.count(c.clients, -c.weight())
	c.pool = nil
}

func (c *Conn) startTimer() {
	c.stopTimer()
	c.timer = time.AfterFunc(anonymousTimeout, func() { _ = c.Close() })
}

func (c *Conn) stopTimer() {
	if c.timer != nil {
		c.timer.Stop()
	}
}

// onStateChange follows the requests on a connection.
func (c *Conn) onStateChange(state http.ConnState) {
	if c == nil {
		return
	}

	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()

	switch {
	case c.pool == nil:
	case state == http.StateIdle:
		c.busy = false
		c.pool.conns.MoveToBack(c.element)
		c.stopTimer() // http.Server limits how long a connection is idle
	case state == http.StateActive && c.pool == &c.limiter.anonymous:
		c.startTimer()
	}
}

type contextKey struct{}

// Watch makes an HTTP server report the requests on its connections. The server must have limits
// for headers and for idle connections.
func Watch(s *http.Server) {
	s.ConnState = func(conn net.Conn, state http.ConnState) { connOf(conn).onStateChange(state) }
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, contextKey{}, connOf(conn))
	}
}

// FromContext returns the connection of a request to a server with Watch; nil: there is none, or no
// limiter counts it.
func FromContext(ctx context.Context) *Conn {
	c, _ := ctx.Value(contextKey{}).(*Conn)
	return c
}

// connOf finds the Conn below the TLS layer.
func connOf(conn net.Conn) *Conn {
	switch conn := conn.(type) {
	case *Conn:
		return conn
	case interface{ NetConn() net.Conn }:
		return connOf(conn.NetConn())
	}
	return nil
}
