package stream

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"

	"berth/model"
	"berth/model/oci"
)

// errorTrailer is the HTTP trailer for an error after the first byte of a response. Its value is a model.Error as JSON,
// quoted in ASCII, as HTTP headers require.
const errorTrailer = "X-Berth-Error"

// Response writes a streamed HTTP response. The header is sent with the first byte: until then, the answer can still
// be an error. The methods are safe for concurrent use.
type Response struct {
	Writer      http.ResponseWriter
	ContentType string

	mu                 sync.Mutex
	hasBegun, hasEnded bool
}

// Begin sends the header without waiting for the first byte.
func (r *Response) Begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hasEnded {
		r.begin()
		_ = r.flush() // the next write returns the error
	}
}

// HasBegun reports whether the header was sent.
func (r *Response) HasBegun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hasBegun
}

func (r *Response) begin() {
	if r.hasBegun {
		return
	}
	r.hasBegun = true

	header := r.Writer.Header()
	header.Set("Content-Type", r.ContentType)
	header.Set("Cache-Control", "no-store")

	// Streams carry what users wrote, under generic media types. A browser that took one for a page or a script would
	// run it with the rights of whoever is signed in.
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "sandbox")

	r.Writer.WriteHeader(http.StatusOK)
}

func (r *Response) flush() error { return http.NewResponseController(r.Writer).Flush() }

// Write sends the bytes without buffering.
func (r *Response) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begin()
	n, err := r.Writer.Write(p)
	return n, cmp.Or(err, r.flush())
}

// End ends the response with an error, or nil. If the result is false, nothing was sent, and the caller must answer
// with the error.
func (r *Response) End(err *model.Error) (answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.hasEnded = true
	if err != nil && !r.hasBegun {
		return false
	}

	r.begin()
	if err != nil {
		text, _ := json.Marshal(err) // strings only
		r.Writer.Header().Set(http.TrailerPrefix+errorTrailer, strconv.QuoteToASCII(string(text)))
	}
	return true
}

// EndError returns the error with which the peer has ended a Response, after all bytes were read.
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

// CopyBody writes the content of a Response to w. The error is the error of w, the error with which the peer has ended
// the response, or ErrBroken.
func CopyBody(w io.Writer, res *http.Response) error {
	out := &errorRecorder{w: w}
	_, err := io.Copy(out, res.Body)
	if err != nil && out.err == nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return cmp.Or(out.err, EndError(res))
}

// errorRecorder keeps the error of a writer, to distinguish the error from a broken connection.
type errorRecorder struct {
	w   io.Writer
	err error
}

func (r *errorRecorder) Write(p []byte) (n int, err error) {
	n, r.err = r.w.Write(p)
	return n, r.err
}

// ReadPull reads the events of an image pull, one model.PullEvent per line, until the image or an error comes. progress
// may be nil. The errors are as with CopyBody.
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
	return nil, cmp.Or(EndError(res), fmt.Errorf("%w: %w", ErrBroken, cmp.Or(lines.Err(), io.ErrUnexpectedEOF)))
}
