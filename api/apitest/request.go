package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Response is a recorded HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Request sends a request to a handler. path may also be an absolute URL. header holds alternating names and values.
func Request(ctx context.Context, h http.Handler, method, path, body string, header ...string) Response {
	req := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	if strings.HasPrefix(path, "/") {
		req.Host = "berthd" // matches what package client sends
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	return Recorded(w)
}

// Recorded returns the response in a recorder.
func Recorded(w *httptest.ResponseRecorder) Response {
	return Response{w.Code, w.Header(), w.Body.Bytes()}
}

// Decode decodes a response's JSON body. It fails the test if the response doesn't have the given status or the body
// has unknown fields.
func Decode[T any](t testing.TB, r Response, status int) T {
	t.Helper()

	var v T
	if r.Status != status {
		t.Fatalf("status %d, want %d: %s", r.Status, status, r.Body)
	}

	d := json.NewDecoder(bytes.NewReader(r.Body))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %s", err, r.Body)
	}
	return v
}
