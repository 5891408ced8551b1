package client

import (
	"crypto/x509"
	"net/http"
	"net/url"
	"testing"

	"berth/model"
)

// A worker's certificate comes from the same authority, and must not pass for that of a server.
func TestServerCertificates(t *testing.T) {
	server := &url.URL{Scheme: "berth", Host: "server"}
	for i, uris := range [][]*url.URL{{server}, nil, {server, server}, {{Scheme: "berth", Host: "worker"}}, {{Scheme: "https", Host: "server"}}} {
		if got := isServerCertificate(&x509.Certificate{URIs: uris}); got != (i == 0) {
			t.Errorf("%v: %t", uris, got)
		}
	}
}

func TestStatusesThatAreRepeated(t *testing.T) {
	for status, want := range map[int]bool{503: true, 429: true, 500: false} {
		if _, got := retryAfter(&http.Response{StatusCode: status, Header: http.Header{"Retry-After": {"1"}}}); got != want {
			t.Errorf("status %d: %t", status, got)
		}
	}
}

func TestAStoppingInstanceIsNotRunning(t *testing.T) {
	if hasReached(&model.Instance{Status: model.StatusRunning, Desired: model.DesiredStopped}, "running") {
		t.Error("an instance that is being stopped counts as running")
	}
}
