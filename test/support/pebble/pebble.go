// Package pebble runs Pebble, Let's Encrypt's ACME test server, in-process.
package pebble

import (
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"
)

// Credentials for the external account binding that the authority requires.
const (
	KeyID  = "lab"
	MACKey = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3JldA"
)

// Authority is a certificate authority that validates every challenge. Its DNS server resolves all names to 127.0.0.1.
type Authority struct {
	// Directory is the URL of the ACME directory.
	Directory string
	// ServerCertificate is the TLS certificate of the server at Directory.
	ServerCertificate *x509.Certificate
	// Root is the root of the certificates that the authority issues.
	Root *x509.Certificate
	// Records is the path of a directory in which a test publishes TXT records for DNS challenges. Each file is named
	// after a record and contains its value.
	Records string
	// Down makes the server abort every request while it's set.
	Down atomic.Bool
	// Orders counts the ACME new-order requests, that is, the attempts to get a certificate.
	Orders atomic.Int32
}

// Start runs an authority until the test ends. Its certificates are valid for the given duration. It sends HTTP
// challenges to challengeAddr (127.0.0.1:PORT), which stands in for port 80.
func Start(t *testing.T, validity time.Duration, challengeAddr string) *Authority {
	t.Helper()

	// By default, Pebble randomly sleeps, rejects good nonces and skips challenges. Turn all of that off.
	env := map[string]string{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
	for name, value := range env {
		if err := os.Setenv(name, value); err != nil { // t.Setenv would rule out parallel tests
			t.Fatal(err)
		}
	}

	a := &Authority{Records: t.TempDir()}
	dnsListener := Listen(t)
	go func() {
		_ = dns.ActivateAndServe(dnsListener, nil, dns.HandlerFunc(a.answerDNS)) // fails when the listener is closed
	}()

	quiet := log.New(io.Discard, "", 0)
	store := db.NewMemoryStore()
	if err := store.AddExternalAccountKeyByID(KeyID, MACKey); err != nil {
		t.Fatal(err)
	}

	// Assemble Pebble's three parts: the issuer, the challenge validator and the web front end.
	const (
		noOCSP         = ""
		alternateRoots = 0
		chainLength    = 1
		tlsPort        = 0
		strict         = false
		requireEAB     = true // external account binding
		retryAfter     = 0
	)
	profiles := map[string]ca.Profile{"default": {ValidityPeriod: uint64(validity.Seconds())}}
	issuer := ca.New(quiet, store, noOCSP, "ecdsa", alternateRoots, chainLength, profiles)
	httpPort := int(netip.MustParseAddrPort(challengeAddr).Port())
	validator := va.New(quiet, httpPort, tlsPort, strict, dnsListener.Addr().String(), store)
	front := wfe.New(quiet, store, validator, issuer, []string{"pebble"}, strict, requireEAB, retryAfter, retryAfter)
	handler := front.Handler()

	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.Down.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.URL.Path == "/order-plz" { // Pebble's new-order endpoint
			a.Orders.Add(1)
		}
		handler.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = quiet
	server.StartTLS()
	t.Cleanup(server.Close)

	a.Directory = server.URL + wfe.DirectoryPath
	a.ServerCertificate = server.Certificate()
	a.Root = issuer.GetRootCert(0).Cert
	return a
}

// Listen listens on a free port of 127.0.0.1 until the test ends.
func Listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func (a *Authority) answerDNS(w dns.ResponseWriter, request *dns.Msg) {
	answer := new(dns.Msg).SetReply(request)
	q := request.Question[0]
	header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}

	switch q.Qtype {
	case dns.TypeA:
		answer.Answer = []dns.RR{&dns.A{Hdr: header, A: net.IPv4(127, 0, 0, 1)}}
	case dns.TypeTXT:
		if text, err := os.ReadFile(filepath.Join(a.Records, q.Name)); err == nil {
			answer.Answer = []dns.RR{&dns.TXT{Hdr: header, Txt: []string{string(text)}}}
		}
	}
	_ = w.WriteMsg(answer) // the client will notice a missing answer
}
