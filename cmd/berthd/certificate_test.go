package main

import (
	"strings"
	"testing"
	"time"
)

// TestCertificateWarnings checks what an operator reads about a certificate that is valid for the next hour.
func TestCertificateWarnings(t *testing.T) {
	cert, key := writeCertificate(t, t.TempDir(), 1)
	c := defaultConfig()
	c.TLS = TLSConfig{API: true, Certificate: cert, Key: key}
	c.Metrics.Listen, c.Metrics.TLSCert, c.Metrics.TLSKey = ":9000", cert, key
	all := configuredCertificates(c)
	if len(all) != 2 {
		t.Fatalf("%d certificates, want those of the API and of the metrics", len(all))
	}
	check := func(at time.Time, want string) {
		t.Helper()
		for _, certificate := range all {
			if got := certificate.warning(at); (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
		}
	}
	now := time.Now()
	check(now.Add(-2*maxExpiryNotice), "")
	check(now, cert+" expires at ")
	check(now.Add(2*time.Hour), cert+" expired at ")
	end := all[0].loaded.Leaf.NotAfter
	check(end.Add(-maxExpiryNotice), "")
	check(end.Add(1-maxExpiryNotice), " expires at ")
	check(end.Add(-1), " expires at ")
	check(end, " expired at ")
	writeTestFile(t, cert, "no certificate")
	check(now, "can't use the present files of the certificate "+cert)
}
