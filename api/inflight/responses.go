// Package inflight tracks the responses that services are sending through a berthd, so that an orderly restart can let
// them finish. A response passes through up to three of them: a worker that forwards the request, the server that acts
// as the gateway, and the node that runs the service.
package inflight

import (
	"context"
	"io"
	"sync"
	"time"

	"berth/model"
)

const (
	// idleAfter is how long the response to a GET can be silent before it's taken for an idle stream. Such a stream may
	// never end, and its client can safely open it again.
	idleAfter = 5 * time.Second
	// flushTime is how long the last bytes of a response get to leave berthd's buffers.
	flushTime = 250 * time.Millisecond
	// checkInterval is how often Finish looks at the open responses.
	checkInterval = 50 * time.Millisecond
)

// ErrRestarting refuses a request before any of it has reached the service, so it's safe to try again.
var ErrRestarting = model.Errorf(model.CodeUnavailable, "berthd is restarting").Advise("Try again in a moment")

// Responses is a set of open responses. The zero value is ready to use, and all methods are safe for concurrent use.
type Responses struct {
	mu        sync.Mutex
	open      map[*Response]bool
	lastEnd   time.Time // when a response last ended
	finishing bool      // Finish has been called
}

// Response is a member of Responses. Its fields are guarded by the set's mutex.
type Response struct {
	set          *Responses
	isGet        bool      // it answers a GET, so it may be a stream
	hasBegun     bool      // the service has started to answer
	readingSince time.Time // when the current read from the service started, or zero between reads
}

// Add adds the response to a request that's about to be sent. The caller must call its End method. Once Finish has been
// called, Add returns ErrRestarting.
func (s *Responses) Add(isGet bool) (*Response, error) {
	r := &Response{set: s, isGet: isGet}
	if err := s.add(r); err != nil {
		return nil, err
	}
	return r, nil
}

func (s *Responses) add(r *Response) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.finishing {
		return ErrRestarting
	}
	if s.open == nil {
		s.open = map[*Response]bool{}
	}
	s.open[r] = true
	return nil
}

// IsFinishing reports whether Finish has been called.
func (s *Responses) IsFinishing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finishing
}

// Finish refuses new requests from now on, and waits until every open response has ended or turned out to be an idle
// stream. If ctx is done first, it returns the number of responses that are still open.
func (s *Responses) Finish(ctx context.Context) (unfinished int) {
	s.mu.Lock()
	s.finishing = true
	s.mu.Unlock()

	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		open, flushed := s.check()
		if open == 0 && flushed {
			return 0
		}

		select {
		case <-ctx.Done():
			return open
		case <-ticker.C:
		}
	}
}

// check counts the responses that are worth waiting for. flushed is true if the last one ended at least flushTime ago.
func (s *Responses) check() (open int, flushed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Once a stream is idle, forget it for good. Otherwise each heartbeat would make it count again, and with many
	// streams there would never be a moment when all are idle.
	for r := range s.open {
		if r.isIdleStream() {
			delete(s.open, r)
		}
	}
	return len(s.open), time.Since(s.lastEnd) >= flushTime
}

// isIdleStream reports whether the service has begun to answer a GET, and has then gone silent. Only the time spent
// waiting for the service counts, so a slow client doesn't make a download look idle.
func (r *Response) isIdleStream() bool {
	silent := !r.readingSince.IsZero() && time.Since(r.readingSince) >= idleAfter
	return r.isGet && r.hasBegun && silent
}

// End removes the response from its set. It's safe to call more than once.
func (r *Response) End() {
	r.set.mu.Lock()
	defer r.set.mu.Unlock()

	if r.set.open[r] {
		delete(r.set.open, r)
		r.set.lastEnd = time.Now()
	}
}

// update calls change with the set's mutex held.
func (r *Response) update(change func()) {
	r.set.mu.Lock()
	defer r.set.mu.Unlock()
	change()
}

// read reads a part of the response from the service, and keeps track of how long that takes.
func (r *Response) read(from io.Reader, p []byte) (int, error) {
	r.update(func() { r.readingSince = time.Now() })
	n, err := from.Read(p)
	r.update(func() {
		r.readingSince = time.Time{}
		r.hasBegun = r.hasBegun || n > 0
	})
	return n, err
}

// Body returns a replacement for the response's body. It's for a caller that has received the headers itself.
func (r *Response) Body(body io.ReadCloser) io.ReadCloser {
	r.update(func() { r.hasBegun = true })
	return watchedBody{ReadCloser: body, response: r}
}

type watchedBody struct {
	io.ReadCloser
	response *Response
}

func (b watchedBody) Read(p []byte) (int, error) { return b.response.read(b.ReadCloser, p) }
