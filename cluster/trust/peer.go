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

// The roles of nodes.
const (
	Server = "server"
	Worker = "worker"
)

// Peer is the id and the role of a node in a certificate.
type Peer struct{ Node, Role string }

func (p Peer) String() string { return p.Role + " " + p.Node }

// nodeID matches ids that need no escaping in a URI.
var nodeID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

func (p Peer) uri() (*url.URL, error) {
	if p.Role != Server && p.Role != Worker || !nodeID.MatchString(p.Node) {
		return nil, fmt.Errorf("invalid certificate role %q or node ID %q", p.Role, p.Node)
	}
	return &url.URL{Scheme: "berth", Host: p.Role, Path: "/" + p.Node}, nil
}

// peerOf reads the peer from the only URI in a node's certificate.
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

// Errors of VerifyCertificate.
var (
	// ErrUnknownAuthority says that another authority has issued the certificate.
	ErrUnknownAuthority = errors.New("certificate isn't signed by this cluster's CA")
	// ErrExpired says that the certificate was valid and has expired.
	ErrExpired = errors.New("certificate expired")
	// ErrNotYetValid says that the validity begins in the future, so the clock of this node or
	// of the issuer is wrong.
	ErrNotYetValid = errors.New("certificate isn't valid yet")
)

// NeedsRenewal reports whether the only problem of a certificate is its dates. A node with such a certificate may ask for
// the next one, so that neither downtime nor an issuer's wrong clock locks it out.
func NeedsRenewal(err error) bool {
	return errors.Is(err, ErrExpired) || errors.Is(err, ErrNotYetValid)
}

// VerifyCertificate returns the node that a certificate of the authority names. If the error is one of NeedsRenewal,
// it returns the Peer too. It doesn't check whether the node is still a member.
func VerifyCertificate(certificate, authority *x509.Certificate, now time.Time) (Peer, error) {
	at := now
	problem := error(nil)
	if now.Before(certificate.NotBefore) {
		at = certificate.NotAfter
		problem = ErrNotYetValid
	} else if now.After(certificate.NotAfter) {
		at = certificate.NotAfter
		problem = ErrExpired
	}

	roots := x509.NewCertPool()
	roots.AddCert(authority)
	if _, err := certificate.Verify(x509.VerifyOptions{
		Roots: roots, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}); err != nil {
		return Peer{}, fmt.Errorf("%w: %w", ErrUnknownAuthority, err)
	}

	p, err := peerOf(certificate)
	if err == nil && problem != nil {
		err = message.Errorf("%w (%s, valid from %s to %s, but the clock reads %s)", problem, p,
			words.Time(certificate.NotBefore), words.Time(certificate.NotAfter), words.Time(now)).Advise("Check the clocks on both nodes")
	}
	return p, err
}

// KeyHash returns the SHA-256 of a public key in PKIX form, in lower-case hex; empty if key
// isn't a public key.
func KeyHash(key crypto.PublicKey) string {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return ""
	}
	return hash(der)
}
