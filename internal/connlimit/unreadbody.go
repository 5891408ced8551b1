package connlimit

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// UnreadBodyTimeout is how long http.Server may spend draining a request body after the handler returns.
const UnreadBodyTimeout = 2 * time.Second

// LimitUnreadBody wraps h to set a deadline for any part of the request body that h leaves unread. http.Server drains
// that part before it sends the response, so that the connection can be reused.
//
// No deadline is set if h read the whole body. By then, http.Server is already reading in the background to detect a
// closed connection. A deadline could interrupt that read, for example while a slow client receives the response, and
// http.Server would then cancel the context of every later request on the connection.
func LimitUnreadBody(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body == http.NoBody {
			h.ServeHTTP(w, r)
			return
		}

		body := &trackedBody{ReadCloser: r.Body}

		// Copy the request, because the original must keep the body that http.Server created. Otherwise, after
		// responding to an unfinished upload, the server would close the connection without giving the client time to
		// read the response.
		r = r.WithContext(r.Context())
		r.Body = body
		defer func() {
			if !body.complete.Load() {
				// The next request resets the deadline. The call fails if the connection is already closed.
				_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(UnreadBodyTimeout))
			}
		}()
		h.ServeHTTP(w, r)
	})
}

// trackedBody records whether a body was read to its end.
type trackedBody struct {
	io.ReadCloser
	complete atomic.Bool
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		b.complete.Store(true)
	}
	return n, err
}
