package stream

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"

	"berth/model"
	"berth/model/oci"
)

// errorTrailer is the HTTP trailer for an error that occurs after the status has been sent. Its value is a model.Error
// encoded as JSON and then quoted, because HTTP headers must be ASCII.
const errorTrailer = "X-Berth-Error"

// Response writes a streaming HTTP response. The header isn't sent until the first write, so until then the handler can
// still respond with an error status. Later errors are sent in a trailer. Its methods are safe for concurrent use.
type Response struct {
	Writer      http.ResponseWriter
	ContentType string

	mu             sync.Mutex
	started, ended bool
}

// Start sends the header without waiting for the first byte.
func (r *Response) Start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.sendHeader()
		_ = r.flush() // the next write returns the error
	}
}

// HasStarted reports whether the header was sent.
func (r *Response) HasStarted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.started
}

// sendHeader sends the header unless it has already been sent. r.mu must be held.
func (r *Response) sendHeader() {
	if r.started {
		return
	}
	r.started = true

	header := r.Writer.Header()
	header.Set("Content-Type", r.ContentType)
	header.Set("Cache-Control", "no-store")

	// Streams carry user content under generic media types. A browser that mistook one for a page or a script would
	// run it with the permissions of whoever is signed in.
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "sandbox")

	r.Writer.WriteHeader(http.StatusOK)
}

func (r *Response) flush() error { return http.NewResponseController(r.Writer).Flush() }

// Write sends the bytes without buffering.
func (r *Response) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.sendHeader()
	n, err := r.Writer.Write(p)
	flushErr := r.flush() // even after an error, send whatever was written
	if err != nil {
		return n, err
	}
	return n, flushErr
}

// End finishes the response, reporting err to the client if it isn't nil. It returns false if there's an error and
// nothing has been sent yet, in which case the caller must send an ordinary error response.
func (r *Response) End(err *model.Error) (answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.ended = true
	if err != nil && !r.started {
		return false
	}

	r.sendHeader()
	if err != nil {
		text, _ := json.Marshal(err) // strings always encode
		r.Writer.Header().Set(http.TrailerPrefix+errorTrailer, strconv.QuoteToASCII(string(text)))
	}
	return true
}

// EndError returns the error that the peer passed to Response.End, if any. Call it after reading the whole body.
func EndError(res *http.Response) error {
	quoted := res.Trailer.Get(errorTrailer)
	if quoted == "" {
		return nil
	}

	e := &model.Error{}
	text, err := strconv.Unquote(quoted)
	if err == nil {
		err = json.Unmarshal([]byte(text), e)
	}
	if err != nil {
		return fmt.Errorf("response was interrupted, and the error details are unreadable: %w", err)
	}
	return e
}

// CopyBody copies the body of a Response to w. It returns the error from w if a write fails, ErrBroken if the
// connection breaks, and otherwise the error that the peer ended the response with, if any.
func CopyBody(w io.Writer, res *http.Response) error {
	out := &errorRecorder{w: w}
	_, err := io.Copy(out, res.Body)
	if out.err != nil {
		return out.err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return EndError(res)
}

// errorRecorder remembers a writer's error, so that it can be told apart from a broken connection.
type errorRecorder struct {
	w   io.Writer
	err error
}

func (r *errorRecorder) Write(p []byte) (n int, err error) {
	n, r.err = r.w.Write(p)
	return n, r.err
}

// ReadPull reads the events of an image pull, one model.PullEvent per line, until it gets the image or an error.
// progress may be nil. It reports errors the same way as CopyBody.
func ReadPull(res *http.Response, progress func(oci.PullProgress)) (*model.NodeImage, error) {
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		var e model.PullEvent
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBroken, err)
		}

		switch {
		case e.Error != nil:
			return nil, e.Error
		case e.Image != nil:
			return e.Image, nil
		case e.Progress != nil && progress != nil:
			progress(*e.Progress)
		}
	}

	// The response ended without a result.
	if err := EndError(res); err != nil {
		return nil, err
	}
	err := lines.Err()
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return nil, fmt.Errorf("%w: %w", ErrBroken, err)
}
