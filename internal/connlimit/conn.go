package connlimit

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"time"
)

// Conn is a connection that a Limiter counts until it's closed. It starts in the anonymous pool, and SetClient moves it
// to the authenticated pool. A full pool closes the connection that has been idle longest. SetClient, ClearClient and
// StopCounting do nothing on a nil Conn.
type Conn struct {
	net.Conn
	limiter *Limiter
	address string // the client's address, as returned by NameOfAddress

	// The fields below are guarded by limiter.mu.

	// timer closes the connection if an anonymous client takes too long. It's nil until first started.
	timer *time.Timer
	// pool is the pool that counts the connection, or nil if none does.
	pool *pool
	// clients are the names that the pool counts the connection under.
	clients []string
	// element is the connection's position in pool.conns.
	element *list.Element
	// busy is set while an authenticated client waits for a response. A full pool never closes a busy connection.
	busy bool
	// requests is the number of requests in flight. It exceeds one only with HTTP/2.
	requests int
}

// weight returns how many of the pool's slots the connection occupies.
func (c *Conn) weight() int { return max(1, c.requests) }

// countRequest adjusts the number of requests in flight. Pass 1 when a request starts and -1 when it finishes.
func (c *Conn) countRequest(delta int) {
	if c == nil {
		return
	}

	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()

	before := c.weight()
	c.requests += delta
	if c.pool != nil {
		c.pool.count(c.clients, c.weight()-before)
	}
}

// CountRequests wraps h so that each request in flight counts as a connection, because one HTTP/2 connection can carry
// hundreds of requests at a time.
func CountRequests(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := FromContext(r.Context())
		c.countRequest(1)
		defer c.countRequest(-1)
		h.ServeHTTP(w, r)
	})
}

// SetClient attributes the connection to an authenticated client. It returns false if that client, or all clients
// together, have too many requests in flight. A client can have two names, such as a workspace and a user in it, and
// each name has its own limit. The limit for the second name is half the limit for the first.
func (c *Conn) SetClient(names ...string) bool {
	if c == nil {
		return true
	}
	return c.limiter.move(c, &c.limiter.authenticated, names...)
}

// ClearClient makes the connection anonymous again.
func (c *Conn) ClearClient() {
	if c != nil {
		c.limiter.move(c, &c.limiter.anonymous, c.address)
	}
}

// StopCounting removes the connection from the limiter. Use it for connections that are limited elsewhere.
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

// leavePool removes the connection from its pool, if any, and stops its timer. The caller must hold limiter.mu.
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

// onStateChange tracks whether the connection is idle or serving a request.
func (c *Conn) onStateChange(state http.ConnState) {
	if c == nil {
		return
	}

	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()

	if c.pool == nil {
		return
	}

	switch {
	case state == http.StateIdle:
		c.busy = false
		c.pool.conns.MoveToBack(c.element)
		c.stopTimer() // http.Server's own idle timeout applies until the next request
	case state == http.StateActive && c.pool == &c.limiter.anonymous:
		c.startTimer()
	}
}

type contextKey struct{}

// Watch makes s report the state of its connections to their Limiter. The server must set its own timeouts for
// headers and idle connections.
func Watch(s *http.Server) {
	s.ConnState = func(conn net.Conn, state http.ConnState) { connOf(conn).onStateChange(state) }
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, contextKey{}, connOf(conn))
	}
}

// FromContext returns the connection that a request arrived on. It returns nil if the server wasn't set up with Watch,
// or the connection didn't come from a Limiter.
func FromContext(ctx context.Context) *Conn {
	c, _ := ctx.Value(contextKey{}).(*Conn)
	return c
}

// connOf unwraps conn, such as a TLS connection, and returns the underlying Conn, or nil if there is none.
func connOf(conn net.Conn) *Conn {
	switch conn := conn.(type) {
	case *Conn:
		return conn
	case interface{ NetConn() net.Conn }:
		return connOf(conn.NetConn())
	}
	return nil
}
