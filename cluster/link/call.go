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
	"sync/atomic"

	"berth/model"
	"berth/model/oci"
)

const (
	peerURL   = "http://peer" // a placeholder, because each client is already tied to one node (the peer)
	jsonType  = "application/json"
	bytesType = "application/octet-stream"
	errorType = "application/vnd.berth.error+json" // marks a model.Error; no other server would send this type
)

// Call posts in as JSON to a path on the peer, and decodes the response into out, which may be nil. If out implements
// encoding.BinaryUnmarshaler, that's used instead of JSON.
//
// A *model.Error from the peer's handler is returned unchanged. If the connection fails, the error has CodeUnavailable
// and wraps either ErrNotSent or ErrBroken.
func Call(ctx context.Context, c *http.Client, path string, in, out any) error {
	return call(ctx, c, path, maxJSONBytes, in, out)
}

// CallNode is like Call, but with a lower limit on the response size. Use it when the peer may be a worker, since
// workers are less trusted than servers.
func CallNode(ctx context.Context, c *http.Client, path string, in, out any) error {
	return call(ctx, c, path, maxAgentBytes, in, out)
}

func call(ctx context.Context, c *http.Client, path string, maxBytes int64, in, out any) error {
	res, err := postJSON(ctx, c, path, in)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return readResponse(ctx, res, path, maxBytes, out)
}

// readResponse decodes a response body of at most maxBytes into out, as described at Call.
func readResponse(ctx context.Context, res *http.Response, path string, maxBytes int64, out any) error {
	text, err := readAll(res.Body, maxBytes, res.ContentLength)
	if err != nil {
		return newUnavailable(ErrBroken, rootCause(ctx, err), "read response from "+path)
	}

	if binary, ok := out.(encoding.BinaryUnmarshaler); ok {
		err = binary.UnmarshalBinary(text)
	} else if out != nil {
		err = json.Unmarshal(text, out)
	}
	if err != nil {
		return fmt.Errorf("read response from %s: %w", path, err)
	}
	return nil
}

func postJSON(ctx context.Context, c *http.Client, path string, in any) (*http.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", path, err)
	}
	return post(ctx, c, path, jsonType, bytes.NewReader(body))
}

// post sends a request, and returns the response if it succeeded. Any other response becomes an error.
func post(ctx context.Context, c *http.Client, path, contentType string, body io.Reader) (*http.Response, error) {
	traced, failureKind := traceConn(ctx)
	r, err := http.NewRequestWithContext(traced, http.MethodPost, peerURL+path, body)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", path, err)
	}
	r.Header.Set("Content-Type", contentType)

	res, err := c.Do(r)
	if err != nil {
		return nil, newUnavailable(failureKind(), rootCause(ctx, err), "call "+path)
	}
	if res.StatusCode != http.StatusOK {
		defer res.Body.Close()
		return nil, peerError(ctx, readError(res, path), path)
	}
	return res, nil
}

// peerError returns err, an error that the peer sent, unless ctx is done. In that case, the peer is only reporting the
// cancellation, and the request's outcome is unknown.
func peerError(ctx context.Context, err error, path string) error {
	if ctx.Err() != nil {
		return newUnavailable(ErrBroken, ctx.Err(), "call "+path)
	}
	return err
}

// traceConn returns a context for a single request. If the request gets no response, call failureKind to find out how
// far it got: ErrBroken if it had a connection, and ErrNotSent if it didn't.
func traceConn(ctx context.Context) (traced context.Context, failureKind func() error) {
	var connected atomic.Bool
	traced = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})

	failureKind = func() error {
		if connected.Load() {
			return ErrBroken
		}
		return ErrNotSent
	}
	return traced, failureKind
}

// rootCause strips the URL from an http.Client error, because the URL is a placeholder. If ctx is done, it returns
// ctx's error instead.
func rootCause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// readAll reads r to the end, and fails if it's longer than maxBytes. size is the announced length, or -1 if unknown.
func readAll(r io.Reader, maxBytes, size int64) ([]byte, error) {
	// Allocate the announced size up front, so that image blobs aren't copied as the buffer grows. But a worker can
	// announce any size, so beyond oci.MaxBlobResponse, allocate only as the bytes arrive.
	expected := min(max(size, 0), maxBytes, oci.MaxBlobResponse)
	buffer := bytes.NewBuffer(make([]byte, 0, expected+bytes.MinRead))

	_, err := buffer.ReadFrom(io.LimitReader(r, maxBytes+1))
	if err == nil && int64(buffer.Len()) > maxBytes {
		err = fmt.Errorf("body exceeds %d bytes", maxBytes)
	}
	return buffer.Bytes(), err
}

// readError returns the *model.Error in a failed response. If there isn't one, it explains the HTTP status instead.
func readError(res *http.Response, path string) error {
	text, err := readAll(res.Body, maxErrorBytes, -1)
	if err == nil && res.Header.Get("Content-Type") == errorType {
		remote := &model.Error{}
		if err := json.Unmarshal(text, remote); err == nil && remote.Code != "" {
			return remote
		}
	}

	if res.StatusCode == http.StatusNotFound {
		return model.Errorf(model.CodeInternal, "remote node doesn't support %s", path).
			Advise("Upgrade berthd on that node")
	}
	return model.Errorf(model.CodeInternal, "unexpected response from %s (%s): the remote end isn't berthd",
		path, res.Status)
}
