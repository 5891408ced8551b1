package trust

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"time"

	"berth/internal/message"
	"berth/internal/words"
)

// The roles that a node can have.
const (
	Server = "server"
	Worker = "worker"
)

// Peer is the node ID and role named in a certificate.
type Peer struct{ Node, Role string }

func (p Peer) String() string { return p.Role + " " + p.Node }

// nodeID matches IDs that need no escaping in a URI.
var nodeID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

// uri returns the URI that identifies the peer in its certificate, such as berth://worker/ID.
func (p Peer) uri() (*url.URL, error) {
	knownRole := p.Role == Server || p.Role == Worker
	if !knownRole || !nodeID.MatchString(p.Node) {
		return nil, fmt.Errorf("invalid certificate role %q or node ID %q", p.Role, p.Node)
	}
	return &url.URL{Scheme: "berth", Host: p.Role, Path: "/" + p.Node}, nil
}

// peerOf returns the peer named in a node's certificate, which must contain exactly one URI.
func peerOf(certificate *x509.Certificate) (Peer, error) {
	if len(certificate.URIs) == 1 && len(certificate.URIs[0].Path) > 1 {
		found := certificate.URIs[0]
		p := Peer{Node: found.Path[1:], Role: found.Host}
		if uri, err := p.uri(); err == nil && uri.String() == found.String() {
			return p, nil
		}
	}
	return Peer{}, fmt.Errorf("%w: no node identity found", ErrUnknownAuthority)
}

// Errors returned by VerifyCertificate.
var (
	// ErrUnknownAuthority means that the certificate was issued by a different CA.
	ErrUnknownAuthority = errors.New("certificate isn't signed by this cluster's CA")
	// ErrExpired means that the certificate is genuine but has expired.
	ErrExpired = errors.New("certificate expired")
	// ErrNotYetValid means that the certificate's validity starts in the future, so either this node's clock or the
	// issuer's is wrong.
	ErrNotYetValid = errors.New("certificate isn't valid yet")
)

// NeedsRenewal reports whether err means that a certificate is valid except for its dates. A node with such a
// certificate may still request a new one, so that neither downtime nor a wrong clock on the issuer locks it out.
func NeedsRenewal(err error) bool {
	return errors.Is(err, ErrExpired) || errors.Is(err, ErrNotYetValid)
}

// VerifyCertificate checks that a certificate was issued by the CA, and returns the node that it names. If only the
// certificate's dates are wrong, it returns both the node and an error for which NeedsRenewal is true. It doesn't check
// that the node is still in the cluster.
func VerifyCertificate(certificate, authority *x509.Certificate, now time.Time) (Peer, error) {
	// If the certificate isn't valid now, verify it as of its last valid moment, to find out whether the dates are the
	// only problem.
	verifyAt := now
	var dateErr error
	if now.Before(certificate.NotBefore) {
		verifyAt = certificate.NotAfter
		dateErr = ErrNotYetValid
	} else if now.After(certificate.NotAfter) {
		verifyAt = certificate.NotAfter
		dateErr = ErrExpired
	}

	roots := x509.NewCertPool()
	roots.AddCert(authority)
	options := x509.VerifyOptions{
		Roots:       roots,
		CurrentTime: verifyAt,
		KeyUsages:   []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if _, err := certificate.Verify(options); err != nil {
		return Peer{}, fmt.Errorf("%w: %w", ErrUnknownAuthority, err)
	}

	peer, err := peerOf(certificate)
	if err != nil {
		return Peer{}, err
	}
	if dateErr != nil {
		return peer, message.Errorf("%w (%s, valid from %s to %s, but the clock reads %s)",
			dateErr, peer, words.Time(certificate.NotBefore), words.Time(certificate.NotAfter), words.Time(now)).
			Advise("Check the clocks on both nodes")
	}
	return peer, nil
}

// KeyHash returns the SHA-256 of a public key's PKIX encoding, in lowercase hex. It returns "" if key isn't a public
// key.
func KeyHash(key crypto.PublicKey) string {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return ""
	}
	return hash(der)
}
