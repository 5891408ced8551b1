package connlimit

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// UnreadBodyTimeout is how long http.Server may read the unread part of a body after the handler has ended.
const UnreadBodyTimeout = 2 * time.Second

// LimitUnreadBody returns a handler that calls h, and then sets a deadline for the part of the body that h hasn't
// read. http.Server reads that part before it sends the response, so that the connection can have further
// requests.
//
// If h has read the whole body, there is no deadline. In this case http.Server already waits for the next
// bytes, to notice a closed connection. A deadline would end this wait, for example while a slow client
// receives the response, and http.Server would cancel the contexts of all later requests of the connection.
func LimitUnreadBody(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body == http.NoBody {
			h.ServeHTTP(w, r)
			return
		}

		body := &trackedBody{ReadCloser: r.Body}

		// Copy the request, because the original must keep the body that http.Server has created. Only then, after a
		// response to an unfinished upload, does http.Server wait before it closes the connection, so that the client
		// can read the response.
		r = r.WithContext(r.Context())
		r.Body = body
		defer func() {
			if !body.complete.Load() {
				// The next request gets another deadline. The call fails if the connection is closed.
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
