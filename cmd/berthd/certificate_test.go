package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"berth/daemon/config"
)

// TestCertificateWarnings checks what an operator reads about a certificate that is valid for the next hour.
func TestCertificateWarnings(t *testing.T) {
	cert, key := writeCertificate(t, t.TempDir(), 1)
	c := config.Default()
	c.TLS = config.TLS{API: true, Certificate: cert, Key: key}
	c.Metrics.Listen, c.Metrics.TLSCert, c.Metrics.TLSKey = ":9000", cert, key
	files, err := loadAPICertificate(c.TLS)
	if err != nil {
		t.Fatal(err)
	}
	all := certificates{metrics: metricsCertificate(c.Metrics)}
	all.api.Store(files)
	check := func(at time.Time, want string) {
		t.Helper()
		got := all.warnings(at)
		if want == "" && len(got) > 0 || want != "" && (len(got) != 2 || !strings.Contains(got[0], want) || !strings.Contains(got[1], want)) {
			t.Errorf("%q, want %q for the API and for the metrics", got, want)
		}
	}
	now := time.Now()
	check(now.Add(-2*maxExpiryNotice), "")
	check(now, cert+" expires at ")
	check(now.Add(2*time.Hour), cert+" expired at ")
	end := files.loaded.Leaf.NotAfter
	check(end.Add(-maxExpiryNotice), "")
	check(end.Add(1-maxExpiryNotice), " expires at ")
	check(end.Add(-1), " expires at ")
	check(end, " expired at ")
	writeTestFile(t, cert, "no certificate")
	check(now, "previous certificate because "+cert+" failed to load")
}

// TestLoginAddress checks that the address for berth login has a name of the certificate.
func TestLoginAddress(t *testing.T) {
	machine, _ := os.Hostname()
	short, _, _ := strings.Cut(machine, ".")
	for _, c := range []struct{ names, ip, domain, want string }{
		{"other.lab gpu.lab *.gpu.lab", "10.0.0.1", "gpu.lab", "gpu.lab:7181"},
		{"gpu.lab", "10.0.0.1", "", "10.0.0.1:7181"},
		{"localhost *.gpu.lab gpu.lab", "10.0.0.2", "", "gpu.lab:7181"},
		{"other.lab " + short + ".lab", "", "", short + ".lab:7181"},
		{"*.gpu.lab", "", "", short + ".gpu.lab:7181"},
		{"", "10.0.0.2", "", "10.0.0.2:7181"},
	} {
		leaf := &x509.Certificate{DNSNames: strings.Fields(c.names)}
		if c.ip != "" {
			leaf.IPAddresses = []net.IP{net.ParseIP(c.ip)}
		}
		f := &certificateFiles{loaded: &tls.Certificate{Leaf: leaf}}
		if got, _ := f.describeLogin("10.0.0.1:7181", c.domain); got != c.want {
			t.Errorf("%+v: the address is %s", c, got)
		}
	}
}
