package server

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"berth/api"
	"berth/test/support/tier"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func proxyTo(t *testing.T, transport func() http.RoundTripper) http.Handler {
	a := newRig(t).api
	a.ServerTransport = transport
	return a.proxyToServer()
}

// Requests of users can't take all places of the worker's session with a server.
func TestForwardedRequestsLimit(t *testing.T) {
	tier.Invariant(t)
	arrived, end := make(chan struct{}), make(chan struct{})
	h := proxyTo(t, func() http.RoundTripper {
		return transportFunc(func(*http.Request) (*http.Response, error) {
			arrived <- struct{}{}
			<-end
			return nil, http.ErrServerClosed
		})
	})
	request := func() int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, api.BasePath+"/events", http.NoBody))
		return w.Code
	}
	var open sync.WaitGroup
	for range maxForwarded {
		open.Go(func() { request() })
		<-arrived
	}
	if status := request(); status != http.StatusTooManyRequests {
		t.Errorf("one request more than the limit gives status %d", status)
	}
	close(end)
	open.Wait()
	open.Go(func() { request() })
	<-arrived // an ended request gives its place back
	open.Wait()
}

// TestForwardedAddress checks that a worker sends the real address of the client to the server, even if the
// client sends another address.
func TestForwardedAddress(t *testing.T) {
	var got []string
	h := proxyTo(t, func() http.RoundTripper {
		return transportFunc(func(r *http.Request) (*http.Response, error) {
			got = append(got, r.Header.Get("X-Forwarded-For"))
			return nil, http.ErrServerClosed
		})
	})
	for _, from := range []string{"192.0.2.1:1234", "@"} {
		q := httptest.NewRequest(http.MethodGet, api.BasePath+"/status", http.NoBody)
		q.RemoteAddr = from
		q.Header.Set("X-Forwarded-For", "10.0.0.1")
		h.ServeHTTP(httptest.NewRecorder(), q)
	}
	if !slices.Equal(got, []string{"192.0.2.1", ""}) {
		t.Errorf("the server gets %q", got)
	}
}

// http.Server answers a request without a key before the body has come, also on an unknown path.
func TestUnknownCallerWithBody(t *testing.T) {
	r := newRig(t)
	for _, path := range []string{"/nosuch", api.BasePath + "/nosuch", api.BasePath + "/instances"} {
		w := httptest.NewRecorder()
		q := httptest.NewRequest(http.MethodPost, path, http.NoBody)
		q.ContentLength = 1000
		q.Header.Set("X-Api-Key", "x")
		if r.api.Handler().ServeHTTP(w, q); w.Header().Get("Connection") != "close" || w.Code < 400 {
			t.Errorf("POST %s: status %d, headers %v", path, w.Code, w.Header())
		}
	}
}
