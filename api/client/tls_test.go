package client

import (
	"crypto/x509"
	"net/url"
	"testing"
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
