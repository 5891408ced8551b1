package registry

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/runtime"
)

// TestCanReach checks which addresses a pull may reach, depending on who has named the registry.
func TestCanReach(t *testing.T) {
	c, err := New([]Config{{Host: "registry.lab:5000"}}, nil, runtime.DenyList{Deny: []netip.Prefix{netip.MustParsePrefix("9.9.9.0/24")}})
	if err != nil {
		t.Fatal(err)
	}
	const (
		never  = iota // no pull
		named         // pulls from a registry that an operator has named
		always        // all pulls
	)
	for text, want := range map[string]int{
		"127.0.0.1": never, "127.8.9.1": never, "::1": never, "::ffff:127.0.0.1": never, "0.0.0.0": never, "::": never, "0.1.2.3": never,
		"169.254.169.254": never, "fe80::1%eth0": never, "224.0.0.1": never, "100.100.100.200": never, "fd00:ec2::254": never,
		"64:ff9b::7f00:1": never, "64:ff9b::a9fe:a9fe": never, "168.63.129.16": never, "2002:7f00:1::1": never,
		"10.0.0.1": named, "172.31.0.1": named, "192.168.1.1": named, "100.64.0.1": named, "fd00::1": named, "64:ff9b::a00:1": named, "2002:a00:1::": named,
		"9.9.9.9": named, "8.8.8.8": always, "2a00:1450::1": always, "64:ff9b::808:808": always,
	} {
		address := netip.MustParseAddr(text)
		byUser, byOperator := c.connect("evil.io:443", false), c.connect("good.io:443", true)
		if got := byUser.canReach("other.io:443", address); got != (want == always) {
			t.Errorf("a registry that a user has named may lead to %s: %v", text, got)
		}
		if got := byOperator.canReach("other.io:443", address); got != (want >= named) {
			t.Errorf("a registry that an operator has named may lead to %s: %v", text, got)
		}
		if byUser.canReach("evil.io:443", address) != (want == always) ||
			!byOperator.canReach("good.io:443", address) || !byUser.canReach("registry.lab:5000", address) {
			t.Errorf("the wrong registries may have the address %s", text)
		}
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, own := range addresses {
		if address := netip.MustParsePrefix(own.String()).Addr(); c.connect("evil.io:443", false).canReach("evil.io:443", address) {
			t.Errorf("a user may reach this host at %s", address)
		}
	}
}

func TestRegistryConfig(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "ca.pem")
	empty := filepath.Join(t.TempDir(), "empty.pem")
	if err := os.WriteFile(empty, []byte("none"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, configured := range map[string][]Config{
		"invalid registry":          {{Host: "https://ghcr.io"}},
		"configured more than once": {{Host: "ghcr.io"}, {Host: "GHCR.io"}},
		"mirror must be a URL":      {{Host: "docker.io", Mirrors: []string{"mirror.lab:5000"}}},
		"without credentials":       {{Host: "docker.io", Mirrors: []string{"https://ada:secret@mirror.lab"}}},
		"read ca_file":              {{Host: "docker.io", CAFile: missing}},
		"no PEM certificates":       {{Host: "docker.io", CAFile: empty}},
	} {
		_, err := New(configured, nil, runtime.DenyList{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v, want %q", configured, err, want)
		}
	}
	c, err := New([]Config{{Host: "Docker.IO", Mirrors: []string{"https://mirror.lab/v2/hub/", "http://10.0.0.7:5000"}}}, nil, runtime.DenyList{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, a := range c.addresses("docker.io") {
		got = append(got, a.scheme+"://"+a.host+a.path)
	}
	if want := "https://mirror.lab/v2/hub http://10.0.0.7:5000/v2 https://registry-1.docker.io/v2"; strings.Join(got, " ") != want {
		t.Errorf("addresses are %v, want %s", got, want)
	}
	if !c.configured["10.0.0.7:5000"] || !c.configured["mirror.lab:443"] || c.plainHTTP["mirror.lab:443"] {
		t.Errorf("known: %v, plain: %v", c.configured, c.plainHTTP)
	}
	if c, err = New(nil, []string{"GHCR.io"}, runtime.DenyList{}); err != nil || !c.allows("ghcr.io") || c.allows("docker.io") {
		t.Errorf("allowed registries: %+v, %v", c, err)
	}
}

func TestURLsOfMirrors(t *testing.T) {
	for text, want := range map[string]string{
		"https://m.lab": "/v2", "https://m.lab/v2": "/v2", "https://m.lab/v2/a": "/v2/a", "https://m.lab/a": "/a/v2", "https://m.lab?a": "", "https:///a": "",
	} {
		if got, err := parseMirror(text); got.path != want || (err != nil) != (want == "") {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

// TestSharedMirrorTrustsBothCAs checks that a mirror gets the CA files of all its registries, and that those don't get
// each other's.
func TestSharedMirrorTrustsBothCAs(t *testing.T) {
	first, firstFile := writeCA(t, "first")
	second, secondFile := writeCA(t, "second")
	mirrors := []string{"https://mirror.lab"}
	c, err := New([]Config{
		{Host: "first.lab", Mirrors: mirrors, CAFile: firstFile},
		{Host: "second.lab", Mirrors: mirrors, CAFile: secondFile},
	}, nil, runtime.DenyList{})
	if err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		server string
		ca     *x509.Certificate
		want   bool
	}{
		{"mirror.lab:443", first, true},
		{"mirror.lab:443", second, true},
		{"first.lab:443", first, true},
		{"first.lab:443", second, false},
		{"second.lab:443", first, false},
		{"second.lab:443", second, true},
	} {
		_, err := test.ca.Verify(x509.VerifyOptions{Roots: c.roots[test.server], CurrentTime: test.ca.NotBefore})
		if trusted := err == nil; trusted != test.want {
			t.Errorf("%s trusts %s: %v, want %v", test.server, test.ca.Subject, trusted, test.want)
		}
	}
}

// writeCA returns a new self-signed certificate, and a PEM file that has it.
func writeCA(t *testing.T, name string) (*x509.Certificate, string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return certificate, file
}
