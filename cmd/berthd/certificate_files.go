package main

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/internal/words"
)

// certificateFiles is a certificate and its key, stored in two files. The files are reloaded when they change, so a
// renewed certificate takes effect without restarting berthd.
type certificateFiles struct {
	cert, key string // file paths

	mu         sync.Mutex
	loaded     *tls.Certificate
	modifiedAt time.Time // the files' modification time when they were loaded
	caHash     string    // the --ca-hash that clients need to trust loaded, or "" if they need none
}

// loadCertificate returns a callback for tls.Config.GetCertificate, or an error if the files are invalid.
func loadCertificate(cert, key string) (func(*tls.ClientHelloInfo) (*tls.Certificate, error), error) {
	f := &certificateFiles{cert: cert, key: key}
	if _, err := f.get(nil); err != nil {
		return nil, err
	}
	return f.get, nil
}

// get returns the current certificate. While the files are invalid, it keeps returning the last valid one.
func (f *certificateFiles) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	certificate, err := f.load()
	if certificate == nil {
		return nil, err
	}
	return certificate, nil
}

// load reloads the files if they have changed and returns the last valid certificate, if any. If the files are
// currently missing or invalid, it also returns an error, so both results can be non-nil.
func (f *certificateFiles) load() (*tls.Certificate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	modifiedAt, err := lastModified(f.cert, f.key)
	if err != nil {
		return f.loaded, err
	}
	if f.loaded != nil && modifiedAt.Equal(f.modifiedAt) {
		return f.loaded, nil
	}

	pair, err := tls.LoadX509KeyPair(f.cert, f.key)
	if err != nil {
		return f.loaded, err
	}

	f.loaded = &pair
	f.modifiedAt = modifiedAt
	f.caHash = untrustedCAHash(&pair)
	return f.loaded, nil
}

// describeLogin returns an address and a --ca-hash with which "berth login" will accept the certificate. advertised is
// the address at which other nodes reach this one, usually an IP address that the certificate doesn't cover. domain is
// the tls.domain setting, which is the preferred host name.
func (f *certificateFiles) describeLogin(advertised, domain string) (address, caHash string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	host, port, err := net.SplitHostPort(advertised)
	if f.loaded == nil || err != nil {
		return advertised, ""
	}
	return net.JoinHostPort(chooseHostName(f.loaded.Leaf, domain, host), port), f.caHash
}

// chooseHostName returns the best name for this machine among those that leaf is valid for, or advertisedHost if there
// is none. Loopback names are the last resort.
func chooseHostName(leaf *x509.Certificate, domain, advertisedHost string) string {
	hostname, _ := os.Hostname() // empty on error, which only costs us a candidate
	shortName, _, _ := strings.Cut(hostname, ".")

	// List the candidates, best first. The certificate may cover several servers, so the DNS names that start with
	// this machine's name come before the others.
	names := []string{domain, advertisedHost, hostname}
	for _, name := range leaf.DNSNames {
		if strings.HasPrefix(name, shortName+".") {
			names = append(names, name)
		}
	}
	names = append(names, leaf.DNSNames...)
	for _, name := range leaf.DNSNames {
		names = append(names, strings.Replace(name, "*", shortName, 1)) // *.example.org becomes gpu-1.example.org
	}
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}

	// Drop wildcards, and names that the certificate doesn't cover.
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.Contains(name, "*") || leaf.VerifyHostname(name) != nil
	})

	for _, name := range names {
		if name != "localhost" && !net.ParseIP(name).IsLoopback() {
			return name
		}
	}

	if len(names) > 0 {
		return names[0]
	}
	return advertisedHost
}

// untrustedCAHash returns the fingerprint of the last certificate in chain, or "" if this machine trusts the chain.
// If this machine doesn't trust it, as with a self-signed certificate, clients probably won't either and will need
// the fingerprint for --ca-hash.
func untrustedCAHash(chain *tls.Certificate) string {
	options := x509.VerifyOptions{
		Intermediates: x509.NewCertPool(),
		CurrentTime:   chain.Leaf.NotAfter, // ignore expiry, which "berth status" warns about
	}
	for _, der := range chain.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(c)
		}
	}

	_, err := chain.Leaf.Verify(options)
	if !errors.As(err, new(x509.UnknownAuthorityError)) {
		return ""
	}

	sum := sha256.Sum256(chain.Certificate[len(chain.Certificate)-1])
	return hex.EncodeToString(sum[:])
}

// maxExpiryNotice limits how long before a certificate's expiry "berth status" starts to warn.
const maxExpiryNotice = 14 * 24 * time.Hour

// warning describes a problem with the certificate that an operator should know about, or returns "" if there is none.
func (f *certificateFiles) warning(now time.Time) string {
	certificate, err := f.load()
	if err != nil {
		return fmt.Sprintf("still using the previous certificate because %s failed to load: %v", f.cert, err)
	}

	// Certificates are usually renewed with a third of their lifetime left. Warn only when a sixth is left, so that a
	// certificate that's renewed on time never causes a warning.
	start := certificate.Leaf.NotBefore
	end := certificate.Leaf.NotAfter
	notice := min(maxExpiryNotice, end.Sub(start)/6)
	left := end.Sub(now)

	const advice = "Replace the certificate and key files; berthd reloads them automatically"
	switch {
	case left <= 0:
		return fmt.Sprintf("certificate %s expired at %s, so clients can't connect. %s",
			f.cert, words.Time(end), advice)
	case left < notice:
		return fmt.Sprintf("certificate %s expires at %s. %s", f.cert, words.Time(end), advice)
	}
	return ""
}

// lastModified returns the latest modification time among files.
func lastModified(files ...string) (last time.Time, err error) {
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			return time.Time{}, err
		}
		if info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last, nil
}
