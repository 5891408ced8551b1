package link

import (
	"bytes"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"

	"berth/model"
	"berth/model/oci"
)

const (
	peerURL   = "http://peer"
	jsonType  = "application/json"
	bytesType = "application/octet-stream"
	errorType = "application/vnd.berth.error+json" // a model.Error, and never the answer of another program
)

// Call sends in as JSON to a path of the peer and decodes the answer into out, which may be nil. See Handle
// for answers that aren't JSON. A *model.Error from the peer's Handle comes back unchanged. A broken
// connection gives CodeUnavailable, and either ErrNotSent or ErrBroken.
func Call(ctx context.Context, c *http.Client, path string, in, out any) error {
	return call(ctx, c, path, maxJSONBytes, in, out)
}

// CallNode is Call with a smaller limit for the size of the answer, for peers that may be workers. Workers are trusted
// less than servers.
func CallNode(ctx context.Context, c *http.Client, path string, in, out any) error {
	return call(ctx, c, path, maxAgentBytes, in, out)
}

func call(ctx context.Context, c *http.Client, path string, maxBytes int64, in, out any) error {
	res, err := postJSON(ctx, c, path, in)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return readAnswer(ctx, res, path, maxBytes, out)
}

func readAnswer(ctx context.Context, res *http.Response, path string, maxBytes int64, out any) error {
	text, err := readAll(res.Body, maxBytes, res.ContentLength)
	if err != nil {
		return newUnavailable(ErrBroken, rootCause(ctx, err), "read the answer to "+path)
	}
	if binary, ok := out.(encoding.BinaryUnmarshaler); ok {
		err = binary.UnmarshalBinary(text)
	} else if out != nil {
		err = json.Unmarshal(text, out)
	}
	if err != nil {
		return fmt.Errorf("read the answer to %s: %w", path, err)
	}
	return nil
}

func postJSON(ctx context.Context, c *http.Client, path string, in any) (*http.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("ask for %s: %w", path, err)
	}
	return post(ctx, c, path, jsonType, bytes.NewReader(body))
}

// post sends a request. It returns a response only after a success.
func post(ctx context.Context, c *http.Client, path, kind string, body io.Reader) (*http.Response, error) {
	traced, unanswered := traceConn(ctx)
	r, err := http.NewRequestWithContext(traced, http.MethodPost, peerURL+path, body)
	if err != nil {
		return nil, fmt.Errorf("ask for %s: %w", path, err)
	}
	r.Header.Set("Content-Type", kind)
	res, err := c.Do(r)
	if err != nil {
		return nil, newUnavailable(unanswered(), rootCause(ctx, err), "ask for "+path)
	}
	if res.StatusCode != http.StatusOK {
		defer res.Body.Close()
		return nil, peerError(ctx, readError(res, path), path)
	}
	return res, nil
}

// peerError returns an error from the peer. If ctx has ended, the peer's error only says so,
// and the outcome of the request is unknown.
func peerError(ctx context.Context, err error, path string) error {
	if ctx.Err() != nil {
		return newUnavailable(ErrBroken, ctx.Err(), "ask for "+path)
	}
	return err
}

// traceConn returns a context for one request. If the request gets no answer, unanswered
// returns ErrBroken or ErrNotSent.
func traceConn(ctx context.Context) (traced context.Context, unanswered func() error) {
	var connected atomic.Bool
	traced = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	return traced, func() error {
		if connected.Load() {
			return ErrBroken
		}
		return ErrNotSent
	}
}

// rootCause removes the URL from an error of http.Client: the URL isn't real. If ctx has ended,
// rootCause returns the error of ctx.
func rootCause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// readAll reads at most maxBytes. size is the announced number of bytes, or -1 if unknown. Up to oci.MaxBlobAnswer,
// readAll allocates size at once, so that a part of an image isn't copied. Beyond that, readAll allocates memory only
// while the bytes arrive, because a worker can announce any size.
func readAll(r io.Reader, maxBytes, size int64) ([]byte, error) {
	buffer := bytes.NewBuffer(make([]byte, 0, min(max(size, 0), maxBytes, oci.MaxBlobAnswer)+bytes.MinRead))
	_, err := buffer.ReadFrom(io.LimitReader(r, maxBytes+1))
	if err == nil && int64(buffer.Len()) > maxBytes {
		err = fmt.Errorf("it has more than %d bytes", maxBytes)
	}
	return buffer.Bytes(), err
}

func readError(res *http.Response, path string) error {
	text, err := readAll(res.Body, maxErrorBytes, -1)
	e := &model.Error{}
	if err == nil && res.Header.Get("Content-Type") == errorType && json.Unmarshal(text, e) == nil && e.Code != "" {
		return e
	}
	if res.StatusCode == http.StatusNotFound {
		return model.Errorf(model.CodeInternal, "the other node doesn't support %s: update berthd there", path)
	}
	return model.Errorf(model.CodeInternal, "the answer to %s (%s) doesn't come from berthd", path, res.Status)
}

// Handle answers Call with a function. The context ends when the caller is gone. An answer that implements
// encoding.BinaryMarshaler isn't sent as JSON, which needs a third more bytes and much time for large data.
func Handle[In, Out any](f func(ctx context.Context, in In) (Out, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := readRequest(w, r, &in); err != nil {
			writeError(w, err)
			return
		}
		out, err := f(r.Context(), in)
		writeAnswer(w, r, out, err)
	})
}

func writeAnswer(w http.ResponseWriter, r *http.Request, out any, err error) {
	if err != nil {
		writeError(w, err)
		return
	}
	kind, encode := jsonType, func() ([]byte, error) { return json.Marshal(out) }
	if binary, ok := out.(encoding.BinaryMarshaler); ok {
		kind, encode = bytesType, binary.MarshalBinary
	}
	text, err := encode()
	if err != nil {
		writeError(w, fmt.Errorf("encode the answer to %s: %w", r.URL.Path, err))
		return
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = w.Write(text) // an error means that the client is gone
}

func readRequest(w http.ResponseWriter, r *http.Request, in any) error {
	if r.Method != http.MethodPost {
		return model.Errorf(model.CodeMalformed, "%s takes POST, not %s", r.URL.Path, r.Method)
	}
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxJSONBytes))
	if err != nil {
		return bodyError(err)
	}
	if err := json.Unmarshal(text, in); err != nil {
		return model.Errorf(model.CodeMalformed, "the request for %s can't be read: %v", r.URL.Path, err)
	}
	return nil
}

func bodyError(err error) error {
	if limit, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return model.Errorf(model.CodeMalformed, "the request has more than %d bytes", limit.Limit)
	}
	return model.Errorf(model.CodeMalformed, "the request is incomplete: %v", err)
}

// writeError answers with an error. The HTTP status is the same for all errors; the code in the
// body tells the kind.
func writeError(w http.ResponseWriter, err error) {
	text, _ := json.Marshal(model.ErrorOf(err)) // strings only
	w.Header().Set("Content-Type", errorType)
	w.WriteHeader(http.StatusUnprocessableEntity)
	_, _ = w.Write(text) // an error means that the client is gone
}

// pathAPI is the prefix for API requests in a session. A worker has no API and passes the
// requests of its users on to a server.
const pathAPI = "/api"

// ServeAPI answers the requests that come through an APITransport. Each request must have the
// credentials of its user: the node between user and server has no rights of its own.
func ServeAPI(mux *http.ServeMux, api http.Handler) {
	mux.Handle(pathAPI+"/", http.StripPrefix(pathAPI, api))
}

// APITransport sends API requests to the server at the other end of a session, whatever host
// their URLs name.
func APITransport(c *http.Client) http.RoundTripper { return apiTransport{c.Transport} }

type apiTransport struct{ next http.RoundTripper }

func (w apiTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	to := url.URL{Scheme: "http", Host: "peer", Path: pathAPI + r.URL.Path, RawQuery: r.URL.RawQuery}
	if r.URL.RawPath != "" {
		to.RawPath = pathAPI + r.URL.RawPath
	}
	r.URL = &to
	return w.next.RoundTrip(r)
}
