package acme

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/test/support/pebble"
)

const (
	longValidity  = 90 * 24 * time.Hour
	shortValidity = 30 * time.Minute // such a certificate is due for renewal from its first second on
)

// authority adds the steps of this package's tests to Pebble.
type authority struct {
	*pebble.Authority
	t      *testing.T
	port80 net.Listener // gets the HTTP challenges
}

func newAuthority(t *testing.T, validity time.Duration) *authority {
	port80 := pebble.Listen(t)
	return &authority{pebble.Start(t, validity, port80.Addr().String()), t, port80}
}

// config returns the configuration of a new server of a cluster.
func (a *authority) config(names ...string) Config {
	roots := x509.NewCertPool()
	roots.AddCert(a.ServerCertificate)
	return Config{
		Names: names, Directory: a.Directory, Roots: roots, KeyID: pebble.KeyID, MACKey: pebble.MACKey,
		HTTPAddress: a.port80.Addr().String(), Dir: a.t.TempDir(), AccountSeed: bytes.Repeat([]byte{1}, 32), Log: slog.New(slog.DiscardHandler),
	}
}

func (a *authority) open(c Config) *Manager {
	m, err := New(a.t.Context(), c)
	if err != nil {
		a.t.Fatal(err)
	}
	return m
}

// openAtPort80 returns the server that gets the HTTP challenges.
func (a *authority) openAtPort80(c Config) *Manager {
	m := a.open(c)
	go func() { _ = m.Serve(a.t.Context(), a.port80) }()
	return m
}

// tryOrders calls renewAll, and repeats the call if one of Pebble's time limits has expired on a busy host.
func (a *authority) tryOrders(m *Manager) bool {
	timeout := regexp.MustCompile(`(?i)timeout|deadline`)
	for range 5 {
		if m.renewAll(a.t.Context()) {
			return true
		}
		if !timeout.MatchString(m.Warning(time.Now())) {
			break
		}
	}
	return false
}

func (a *authority) renew(m *Manager) {
	a.t.Helper()
	if ok, warning := a.tryOrders(m), m.Warning(time.Now()); !ok || warning != "" {
		a.t.Fatalf("renewed: %t; warning: %s", ok, warning)
	}
}

// verify returns the certificate for a host name, which a client that trusts the authority must accept.
func (a *authority) verify(m *Manager, host string) *tls.Certificate {
	a.t.Helper()
	c := m.Certificate(host)
	if c == nil {
		a.t.Fatalf("no certificate for %s", host)
	}
	options := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: c.Leaf.NotAfter}
	options.Roots.AddCert(a.Root)
	chain, err := x509.ParseCertificates(bytes.Join(c.Certificate[1:], nil))
	for _, intermediate := range chain {
		options.Intermediates.AddCert(intermediate)
	}
	if _, verifyErr := c.Leaf.Verify(options); err != nil || verifyErr != nil {
		a.t.Fatal(err, verifyErr)
	}
	return c
}

func wantWarning(t *testing.T, m *Manager, now time.Time, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if got := m.Warning(now); !strings.Contains(got, part) {
			t.Errorf("the warning %q lacks %q", got, part)
		}
	}
}

// TestRestartNeedsNoOrder also checks that damaged files are replaced.
func TestRestartNeedsNoOrder(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, longValidity)
	config := a.config("gpu.example.org")
	m := a.openAtPort80(config)
	a.renew(m)
	first := a.verify(m, "GPU.example.org")
	if m.Certificate("other.example.org") != nil || m.Certificate("nb.gpu.example.org") != nil || m.Certificate("") != nil {
		t.Error("there is a certificate for a name that isn't configured")
	}

	a.Orders.Store(0)
	a.Down.Store(true)
	m = a.open(config)
	a.verify(m, "gpu.example.org")
	a.Down.Store(false)
	a.renew(m)
	if !a.verify(m, "gpu.example.org").Leaf.Equal(first.Leaf) || a.Orders.Load() != 0 {
		t.Errorf("%d orders after the restart, want none", a.Orders.Load())
	}

	keys, _ := filepath.Glob(filepath.Join(config.Dir, "*/certificates/*/*/*.key"))
	if len(keys) != 1 || os.WriteFile(keys[0], nil, 0o600) != nil {
		t.Fatalf("can't damage the key among %q", keys)
	}
	m = a.open(config)
	a.renew(m)
	a.verify(m, "gpu.example.org")
	if a.Orders.Load() == 0 {
		t.Error("the damaged certificate was replaced without an order")
	}
}

// TestOutageAndRenewal checks an authority that fails before the first order, and again before a renewal.
func TestOutageAndRenewal(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, shortValidity)
	a.Down.Store(true)
	m := a.openAtPort80(a.config("gpu.example.org"))
	wantWarning(t, m, time.Now(), "gpu.example.org until it has a certificate", "waiting for")
	if m.renewAll(t.Context()) {
		t.Fatal("the order succeeded without the authority")
	}
	wantWarning(t, m, time.Now(), "gpu.example.org until it has a certificate", a.Directory, "failed")

	a.Down.Store(false)
	a.renew(m)
	first := a.verify(m, "gpu.example.org")

	a.Down.Store(true)
	if m.renewAll(t.Context()) || a.verify(m, "gpu.example.org") != first {
		t.Fatal("a failed renewal must be reported, and the certificate must stay")
	}
	wantWarning(t, m, first.Leaf.NotAfter.Add(-time.Second), "gpu.example.org expires at", "failed")
	wantWarning(t, m, first.Leaf.NotAfter, "gpu.example.org expired at")

	a.Down.Store(false)
	a.renew(m)
	if a.verify(m, "gpu.example.org").Leaf.Equal(first.Leaf) {
		t.Error("the certificate isn't renewed")
	}
}

// TestServersBehindOneName sends all challenges to a server that has ordered nothing.
func TestServersBehindOneName(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, longValidity)
	a.openAtPort80(a.config("gpu.example.org"))
	for range 2 {
		config := a.config("gpu.example.org")
		config.HTTPAddress = pebble.Listen(t).Addr().String()
		m := a.open(config)
		a.renew(m)
		a.verify(m, "gpu.example.org")
	}

	config := a.config("gpu.example.org")
	config.AccountSeed = bytes.Repeat([]byte{2}, 32)
	outsider := a.open(config)
	if a.tryOrders(outsider) {
		t.Error("the answers of this cluster gave another cluster a certificate")
	}
	wantWarning(t, outsider, time.Now(), "unauthorized")
}

// TestWildcardByDNS gets the certificates for the web page and for the pages of instances.
func TestWildcardByDNS(t *testing.T) { // not parallel: a process that another test starts could keep the script open
	a := newAuthority(t, longValidity)
	config := a.config("gpu.example.org", "*.gpu.example.org")
	config.DNSCommand = filepath.Join(t.TempDir(), "dns")
	writeScript := func(text string) {
		if err := os.WriteFile(config.DNSCommand, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	writeScript("echo the zone is locked >&2; exit 3")
	m := a.open(config)
	a.tryOrders(m)
	wantWarning(t, m, time.Now(), config.DNSCommand+" present: exit status 3: the zone is locked")

	writeScript(`cd '` + a.Records + `'; case $1 in present) printf %s "$3" >"$2";; cleanup) rm "$2";; esac`)
	a.renew(m)
	a.verify(m, "gpu.example.org")
	a.verify(m, "nb.gpu.example.org")
	if left, err := os.ReadDir(a.Records); err != nil || len(left) > 0 || m.Certificate("a.nb.gpu.example.org") != nil {
		t.Errorf("records are left, or the wildcard matches two labels: %v, %v", left, err)
	}
}

// TestUnknownAuthority checks that the connection to a private authority needs its root.
func TestUnknownAuthority(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, longValidity)
	config := a.config("gpu.example.org")
	config.Roots = nil
	m := a.openAtPort80(config)
	a.tryOrders(m)
	wantWarning(t, m, time.Now(), "unknown authority")
}

// TestStopDuringAnOrder checks that an authority that never answers doesn't delay the end of berthd.
func TestStopDuringAnOrder(t *testing.T) {
	t.Parallel()
	a, silent := newAuthority(t, longValidity), pebble.Listen(t)
	config := a.config("gpu.example.org")
	config.Directory = "https://" + silent.Addr().String()
	m := a.open(config)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		if conn, err := silent.Accept(); err == nil {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
		}
	}()
	if err := m.Run(ctx); err != nil {
		t.Error(err)
	}
	wantWarning(t, m, time.Now(), "waiting for")
}

func TestChallengeRepeatsNoMarkup(t *testing.T) {
	for path, want := range map[string]int{
		"/.well-known/acme-challenge/a-B_0": http.StatusOK, "/.well-known/acme-challenge/<script>": http.StatusNotFound,
		"/.well-known/acme-challenge/": http.StatusNotFound, "/v1/instances": http.StatusNotFound,
	} {
		w := httptest.NewRecorder()
		new(Manager).answerChallenge(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", path, w.Code, want)
		}
	}
}
