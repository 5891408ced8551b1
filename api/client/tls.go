package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"berth/model"
)

// tlsConfig returns a TLS configuration that verifies the daemon's certificate according to CAFile and CAHash.
func (o Options) tlsConfig() (*tls.Config, error) {
	// WebSockets need HTTP/1.1.
	config := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}

	if o.CAFile != "" {
		text, err := os.ReadFile(o.CAFile)
		if err != nil {
			return nil, fmt.Errorf("read CA file for %s: %w", o.Addr, err)
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, model.Errorf(model.CodeInvalid, "no PEM certificates found in %s", o.CAFile)
		}
	}

	if o.CAHash != "" {
		u, err := url.Parse(o.Addr)
		if err != nil {
			return nil, err
		}

		config.InsecureSkipVerify = true // VerifyConnection verifies the certificate instead
		config.VerifyConnection = func(s tls.ConnectionState) error {
			// Use the hostname from the address, because s.ServerName is empty for an IP address.
			return verifyPinned(s.PeerCertificates, o.CAHash, u.Hostname())
		}
	}
	return config, nil
}

// Issuer says who signed the daemon's certificate, which determines whether other programs accept it.
type Issuer int

const (
	IssuedByPublicCA  Issuer = iota // a CA that the system trusts; also used for a connection without TLS
	IssuedByPrivateCA               // a CA that this client was told to trust
	IssuedByCluster                 // the cluster's own CA, whose certificates only berth can verify
)

// CertificateIssuer returns who signed the daemon's certificate. Call it after a request has succeeded.
func (c *Client) CertificateIssuer() Issuer {
	hasOwnCA := c.options.CAHash != "" || c.options.CAFile != ""
	switch {
	case c.sawClusterCertificate.Load():
		return IssuedByCluster
	case hasOwnCA && strings.HasPrefix(c.base, "https:"):
		return IssuedByPrivateCA
	default:
		return IssuedByPublicCA
	}
}

// watchCertificates changes config so that each connection records whether the daemon's certificate comes from the
// cluster's own CA. CertificateIssuer reads the result.
func (c *Client) watchCertificates(config *tls.Config) {
	verify := config.VerifyConnection
	if verify == nil {
		return // without a pinned CA, the cluster's own certificates aren't accepted
	}

	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := verify(s); err != nil {
			return err
		}
		c.sawClusterCertificate.Store(isServerCertificate(s.PeerCertificates[0]))
		return nil
	}
}

// errAuthorityChanged means that the daemon's certificate doesn't come from the CA in Options.CAHash. Either there's
// a new cluster at the same address, or someone is intercepting the connection.
var errAuthorityChanged = errors.New("signed by a different CA than expected")

// verifyPinned verifies that the first certificate in chain was signed by the CA with the given hash.
// The certificate must also be valid for name, unless it identifies one of a cluster's servers.
func verifyPinned(chain []*x509.Certificate, hash, name string) error {
	caIndex := slices.IndexFunc(chain, func(c *x509.Certificate) bool {
		return certificateHash(c) == strings.ToLower(hash)
	})
	if caIndex < 0 {
		return errAuthorityChanged
	}

	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: name}
	options.Roots.AddCert(chain[caIndex])
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}

	leaf := chain[0]
	if isServerCertificate(leaf) {
		options.DNSName = "" // skip the hostname check
	}
	if _, err := leaf.Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// isServerCertificate reports whether c is the kind of certificate that a cluster's CA issues to its servers.
func isServerCertificate(c *x509.Certificate) bool {
	return len(c.URIs) == 1 && c.URIs[0].Scheme == "berth" && c.URIs[0].Host == "server"
}

func certificateHash(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}

// FetchAuthority finds out which CA signed the certificate at o.Addr, without sending a request.
//
// If the CA is already trusted, through o or by the system, hash is empty. Otherwise hash identifies the cluster's own
// CA. Before trusting it, the user must compare it with the hash that they got from the operator.
func FetchAuthority(ctx context.Context, o Options) (hash string, err error) {
	u, err := url.Parse(o.Addr)
	if err != nil || u.Scheme != "https" {
		return "", nil //nolint:nilerr // New reports an invalid address
	}

	config, err := o.tlsConfig()
	if err != nil {
		return "", err
	}
	config.ServerName = u.Hostname()

	dialer := &tls.Dialer{Config: config}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		return "", conn.Close()
	}

	// Only offer a CA if the user hasn't configured one. A server that uses the cluster's own CA presents two
	// certificates: its own and the CA's.
	var unverified *tls.CertificateVerificationError
	if errors.As(err, &unverified) && o.CAFile == "" && o.CAHash == "" {
		chain := unverified.UnverifiedCertificates
		if len(chain) == 2 && isServerCertificate(chain[0]) {
			caHash := certificateHash(chain[1])
			if verifyPinned(chain, caHash, "") == nil {
				return caHash, nil
			}
		}
	}
	return "", (&Client{options: o}).connectionError(ctx, err)
}
