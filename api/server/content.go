package server

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzhttp"

	"berth/api"
	"berth/api/access"
	"berth/internal/words"
	"berth/model"
)

// bodyTimeout is the time that a client has to send the whole body.
const bodyTimeout = 30 * time.Second

// normalizeHeaders lowercases the media types and content codings in h and strips their parameters, so that later code
// can compare them as strings. None of the parameters matter, because JSON is always UTF-8.
func normalizeHeaders(h http.Header) {
	for _, name := range []string{"Content-Type", "Content-Encoding", "Accept", "Accept-Encoding"} {
		if lines := h.Values(name); lines != nil {
			names := listedNames(strings.Join(lines, ","))
			h.Set(name, strings.Join(names, ","))
		}
	}
}

var (
	quotedText = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	// zeroWeight matches the parameter q=0, which marks a list item as unacceptable.
	zeroWeight = regexp.MustCompile(`(?:^|;)\s*q=0(?:\.0*)?\s*(?:;|$)`)
)

// listedNames returns the names in a comma-separated header value, except those marked as unacceptable.
func listedNames(value string) (names []string) {
	// Quoted parameters can contain commas and semicolons.
	value = quotedText.ReplaceAllString(strings.ToLower(value), "")

	for item := range strings.SplitSeq(value, ",") {
		name, parameters, _ := strings.Cut(item, ";")
		name = strings.TrimSpace(name)
		if name != "" && !zeroWeight.MatchString(parameters) {
			names = append(names, name)
		}
	}
	return names
}

// maxPadding is the most bytes of random padding added to a compressed response. Padding hides small differences in
// size, from which an attacker could guess parts of the response.
const maxPadding = 32

// withCompression gzips responses of 1 KiB or more for clients that accept it. The ETag doesn't change, because it
// identifies a version of the object. api.View.MarkSecret turns off compression for a response.
func withCompression(h http.Handler) http.Handler {
	padding := gzhttp.RandomJitter(maxPadding, 0 /* default buffer */, true /* paranoid */)
	wrap, err := gzhttp.NewWrapper(gzhttp.EnableZstd(false), padding)
	if err != nil {
		panic(err) // only for invalid options
	}
	return wrap(h)
}

// prepareBody reads the whole body before the handler runs, so that a slow client can't block a handler. Routes that
// stream their body are exempt. It also reads the idempotency key.
func (a *API) prepareBody(w http.ResponseWriter, r *http.Request, pattern string) (err error) {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}

	req := api.RequestOf(r.Context())
	streamed := a.IsStreamed(pattern)
	codings := []string{"identity", "gzip", "x-gzip"}
	if streamed {
		codings = []string{"identity"} // archives have their own compression

		// Don't compress the response either. A read of the body can outlive the handler, and sets deadlines through
		// the ResponseWriter. Compressing ResponseWriters are pooled, so by then this one could belong to another
		// request.
		r.Header.Del("Accept-Encoding")
	}

	if coding := r.Header.Get("Content-Encoding"); coding != "" && !slices.Contains(codings, coding) {
		w.Header().Set("Accept-Encoding", strings.Join(codings, ", "))
		return api.NewProblem(http.StatusUnsupportedMediaType, model.CodeMalformed,
			fmt.Sprintf("unsupported Content-Encoding %.40q. Send the body uncompressed", coding), nil)
	}

	if !streamed {
		if fields := discardedFields(req.Dialect, pattern); fields != nil {
			req.Body, err = a.readBodyWithout(w, r, fields)
		} else {
			req.Body, err = readBody(w, r)
		}
		if err != nil {
			return err
		}

		r.Body = io.NopCloser(bytes.NewReader(req.Body))
		a.Gate.ChargeBody(r, len(req.Body)) // count the bytes against the caller's rate limit
	}
	return req.ReadIdempotencyKey(w, r)
}

// readBody reads and decompresses the body. On success, the result is never nil. The size limit applies both before and
// after decompression.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	limit := int64(api.MaxBody)
	if access.IsSignIn(r.URL.Path) {
		limit = access.MaxSignInBody
	}

	// Ignore the errors: some connections, such as test recorders, don't support deadlines.
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(bodyTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	_ = control.SetReadDeadline(time.Time{})

	compressed := strings.HasSuffix(r.Header.Get("Content-Encoding"), "gzip")
	if err != nil || len(body) == 0 || !compressed {
		return checkBody(body, err)
	}

	plain, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return checkBody(nil, err)
	}
	body, err = io.ReadAll(http.MaxBytesReader(w, plain, limit))
	return checkBody(body, err)
}

// checkBody takes the result of reading a body. It returns the body if it's acceptable, or else an error to send to the
// client.
func checkBody(body []byte, err error) ([]byte, error) {
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return nil, api.NewProblem(http.StatusRequestEntityTooLarge, model.CodeMalformed,
			fmt.Sprintf("request body too large (max %s)", words.Bytes(tooLarge.Limit)), nil)
	case err != nil:
		return nil, model.Errorf(model.CodeMalformed, "can't read request body: %v", err)
	case !model.IsWithinJSONDepth(body):
		return nil, model.Errorf(model.CodeMalformed,
			"request body is nested too deeply (max %d levels)", model.MaxJSONDepth)
	}
	return body, nil
}
