package fakecluster

import (
	"context"
	"net/http"
	"strings"
	"sync"
)

// requestTracker counts open requests by kind, so that a test can wait until a client is listening. The kinds are:
//
//   - "wait INDEX": a long poll for a change after the given state index
//   - "logs" and "exec": requests for a container's log, or to run a command in it
//   - "events": an event stream
//   - "": any other request
//
// The extra counter "listed" only goes up. It counts the ordinary GETs, such as list requests, that finished while an
// event stream was open.
type requestTracker struct {
	mu      sync.Mutex
	open    map[string]int
	changed chan struct{} // closed and replaced at each change
}

func newRequestTracker() *requestTracker {
	return &requestTracker{open: map[string]int{}, changed: make(chan struct{})}
}

// wrap returns a handler that counts each request for as long as next is serving it.
func (c *requestTracker) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kind := ""
		switch {
		case strings.HasSuffix(r.URL.Path, "/wait"):
			kind = "wait " + r.URL.Query().Get("after")
		case strings.HasSuffix(r.URL.Path, "/logs"):
			kind = "logs"
		case strings.HasSuffix(r.URL.Path, "/exec"):
			kind = "exec"
		case strings.HasPrefix(r.Header.Get("Accept"), "text/event-stream"):
			kind = "events"
		}

		c.add(kind, 1)
		next.ServeHTTP(w, r)
		c.add(kind, -1)

		ordinaryGet := kind == "" && r.Method == http.MethodGet
		if c.count("events") > 0 && ordinaryGet {
			c.add("listed", 1)
		}
	})
}

func (c *requestTracker) add(kind string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[kind] += n
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *requestTracker) count(kind string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open[kind]
}

// waitUntil waits until ok returns true. It calls ok with the current counts after each change, while holding c.mu.
func (c *requestTracker) waitUntil(ctx context.Context, ok func(open map[string]int) bool) error {
	for {
		c.mu.Lock()
		done := ok(c.open)
		changed := c.changed
		c.mu.Unlock()

		if done {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
