package trust

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func authority(t *testing.T) *Authority {
	t.Helper()
	a, err := NewAuthority(now)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Every cluster's CA has the same subject, so only the key ID tells two CAs apart in a chain.
func TestCertificateNamesAuthorityKey(t *testing.T) {
	a := authority(t)
	id := identity(t, a, Peer{Role: Worker, Node: "n1"}).Certificate().AuthorityKeyId
	if len(id) == 0 || !bytes.Equal(id, a.Certificate().SubjectKeyId) || bytes.Equal(id, authority(t).Certificate().SubjectKeyId) {
		t.Errorf("the authority key ID is %x, and the CA's is %x", id, a.Certificate().SubjectKeyId)
	}
}

func identity(t *testing.T, a *Authority, who Peer) *Identity {
	t.Helper()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := a.Issue(key.Public(), who, now)
	if err != nil {
		t.Fatal(err)
	}
	i, err := NewIdentity(key, chain)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestAuthoritySurvivesItsFile(t *testing.T) {
	a := authority(t)
	again, err := ParseAuthority(a.PEM())
	if err != nil {
		t.Fatal(err)
	}
	if again.Hash() != a.Hash() || len(a.Hash()) != 64 {
		t.Errorf("hash %s became %s", a.Hash(), again.Hash())
	}
	i := identity(t, again, Peer{"n1", Worker})
	if p, err := VerifyCertificate(i.Certificate(), a.Certificate(), now); err != nil || p != (Peer{"n1", Worker}) {
		t.Errorf("VerifyCertificate gives %v, %v", p, err)
	}
	other := authority(t)
	for name, text := range map[string]string{
		"empty":       "",
		"no PEM":      "hello",
		"half":        string(a.PEM()[:len(a.PEM())/2]),
		"foreign key": string(certificatePEM(a.certificate.Raw)) + string(keyPEM(other.key)),
		"a node's":    string(certificatePEM(i.leaf.Raw)) + string(keyPEM(i.key)),
	} {
		if _, err := ParseAuthority([]byte(text)); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestIssueRefuses(t *testing.T) {
	a := authority(t)
	good, _ := NewKey()
	other, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []Peer{{}, {"n", "admin"}, {"", Server}, {"a/b", Server}, {"../x", Worker}, {"a?b", Worker}, {strings.Repeat("n", 200), Worker}} {
		if _, err := a.Issue(good.Public(), p, now); err == nil {
			t.Errorf("there is a certificate for %+v", p)
		}
	}
	if _, err := a.Issue(other.Public(), Peer{"n", Server}, now); err == nil {
		t.Error("there is a certificate for a key on P-384")
	}
	if _, err := a.Issue(nil, Peer{"n", Server}, now); err == nil {
		t.Error("there is a certificate for no key")
	}
}

// leaf signs a certificate that Issue would refuse.
func leaf(t *testing.T, a *Authority, change func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	key, _ := NewKey()
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: "n"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{{Scheme: "berth", Host: Server, Path: "/n"}},
	}
	change(c)
	der, err := x509.CreateCertificate(rand.Reader, c, a.certificate, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestVerifyCertificate(t *testing.T) {
	a, other := authority(t), authority(t)
	who := Peer{"0190a7e2-0000-7000-8000-000000000000", Server}
	good := identity(t, a, who).Certificate()
	named := func(uris ...string) *x509.Certificate {
		return leaf(t, a, func(c *x509.Certificate) {
			c.URIs = nil
			for _, u := range uris {
				parsed, err := url.Parse(u)
				if err != nil {
					t.Fatal(err)
				}
				c.URIs = append(c.URIs, parsed)
			}
		})
	}
	cases := []struct {
		name        string
		certificate *x509.Certificate
		at          time.Duration
		want        error
	}{
		{"now", good, 0, nil},
		{"a clock an hour behind", good, -time.Hour, nil},
		{"a clock more than an hour behind", good, -time.Hour - 1, ErrNotYetValid},
		{"at the end of its validity", good, 24 * time.Hour, nil},
		{"after its validity", good, 24*time.Hour + 1, ErrExpired},
		{"over for a year", good, 365 * 24 * time.Hour, ErrExpired},
		{"of another authority", identity(t, other, who).Certificate(), 0, ErrUnknownAuthority},
		{"of another authority, over", identity(t, other, who).Certificate(), 25 * time.Hour, ErrUnknownAuthority},
		{"of another authority, early", identity(t, other, who).Certificate(), -2 * time.Hour, ErrUnknownAuthority},
		{"the authority's own", a.Certificate(), 0, ErrUnknownAuthority},
		{"as the tests make it", leaf(t, a, func(*x509.Certificate) {}), 0, nil},
		{"without a name", named(), 0, ErrUnknownAuthority},
		{"with two names", named("berth://server/a", "berth://server/b"), 0, ErrUnknownAuthority},
		{"of another role", named("berth://admin/a"), 0, ErrUnknownAuthority},
		{"of another scheme", named("https://server/a"), 0, ErrUnknownAuthority},
		{"with a query", named("berth://server/a?b"), 0, ErrUnknownAuthority},
		{"for a web server", leaf(t, a, func(c *x509.Certificate) { c.DNSNames = []string{"example.org"} }), 0, ErrUnknownAuthority},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p, err := VerifyCertificate(c.certificate, a.Certificate(), now.Add(c.at))
			if !errors.Is(err, c.want) {
				t.Fatalf("the error is %v, want %v", err, c.want)
			}
			if named := p != (Peer{}); named != (c.want != ErrUnknownAuthority) {
				t.Errorf("the peer is %+v with error %v", p, err)
			}
			if NeedsRenewal(c.want) && !strings.Contains(err.Error(), "Check the clocks") {
				t.Errorf("%q doesn't say what to do", err)
			}
		})
	}
}

func TestIdentityFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "identity.pem")
	if _, err := LoadIdentity(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	a := authority(t)
	for _, who := range []Peer{{"n1", Worker}, {"n1", Server}} { // the second replaces the first
		i := identity(t, a, who)
		if err := i.Save(path); err != nil {
			t.Fatal(err)
		}
		got, err := LoadIdentity(path)
		if err != nil {
			t.Fatal(err)
		}
		if !got.Key().Equal(i.Key()) || got.Peer() != who || !got.NotAfter().Equal(now.Add(24*time.Hour)) ||
			got.IsDue(now.Add(12*time.Hour-1)) || !got.IsDue(now.Add(12*time.Hour)) || !got.IsDue(now.Add(-time.Hour-1)) || AuthorityHash(got.Authority()) != a.Hash() {
			t.Errorf("%+v came back as %+v", i, got)
		}
	}
	if files, _ := os.ReadDir(filepath.Dir(path)); len(files) != 1 {
		t.Errorf("there are other files than the identity: %v", files)
	}
	if info, _ := os.Stat(path); info.Mode().Perm() != 0o600 {
		t.Errorf("its mode is %v", info.Mode())
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadIdentity(path); err == nil || !strings.Contains(err.Error(), "accessible to other users") {
		t.Errorf("a file that other users can read: %v", err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadIdentity(path); err == nil {
		t.Error("an empty file is an identity")
	}
}

func TestIdentityIsOfItsKey(t *testing.T) {
	a := authority(t)
	key, _ := NewKey()
	other, _ := NewKey()
	chain, err := a.Issue(key.Public(), Peer{"n", Worker}, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := NewIdentity(other, chain); err == nil {
		t.Error("a certificate goes with another key")
	}
	if KeyHash(key.Public()) == KeyHash(other.Public()) || len(KeyHash(key.Public())) != 64 || KeyHash(nil) != "" {
		t.Error("KeyHash doesn't tell keys apart")
	}
}

// A file with an authority or an identity has exactly its parts.
func TestPartsOfPEM(t *testing.T) {
	a := authority(t)
	certificate, key := certificatePEM(a.certificate.Raw), keyPEM(a.key)
	otherCurve, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	_, otherKind, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKCS8PrivateKey(otherKind)
	for name, text := range map[string][]byte{
		"two keys":      slices.Concat(key, key),
		"another curve": keyPEM(otherCurve),
		"another kind":  pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}),
		"another type":  bytes.ReplaceAll(key, []byte(keyBlock), []byte("OTHER")),
	} {
		if _, _, err := parsePEM(text); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if _, err := ParseAuthority(slices.Concat(certificate, certificate, key)); err == nil {
		t.Error("an authority with two certificates was accepted")
	}
	if _, err := NewIdentity(a.key, certificate); err == nil {
		t.Error("an identity with one certificate was accepted")
	}
}

func TestAuthorityFromAClockThatWasAhead(t *testing.T) {
	a, err := NewAuthority(now.AddDate(5, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	i := identity(t, a, Peer{"n1", Server})
	if _, err := a.Issue(i.Key().Public(), i.Peer(), now.AddDate(50, 0, 0)); err == nil || !strings.Contains(err.Error(), "clock") {
		t.Errorf("issuing after the end of the CA: %v", err)
	}
}
