// Package trust implements the cluster's certificate authority, node certificates and join tokens. It has no access to
// the network or the replicated state, so it can't tell whether a node is still in the cluster.
package trust

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// Certificate validity periods.
const (
	authorityYears = 20
	nodeValidity   = 24 * time.Hour
	// backdating is how long before its creation a certificate becomes valid, to allow for clock skew between nodes.
	backdating = time.Hour
)

// PEM block types.
const (
	certificateBlock = "CERTIFICATE"
	keyBlock         = "PRIVATE KEY" // PKCS #8
)

// Authority is the CA that issues certificates to a cluster's nodes. Every server has its key, and no worker does. An
// Authority is immutable.
type Authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	raftGroup   model.RaftGroup // set by WithRaftGroup, and included in every certificate issued
}

// NewAuthority creates the CA for a new cluster. Its name constraints allow only node IDs, so its key can't be used to
// issue certificates for web servers.
func NewAuthority(now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}

	// Parsing these constants can't fail.
	_, everyIPv4, _ := net.ParseCIDR("0.0.0.0/0")
	_, everyIPv6, _ := net.ParseCIDR("::/0")

	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "berth-ca"},
		// The CA can't be replaced, so it must be valid even if the clock was ahead when it was created.
		NotBefore:                   time.Unix(0, 0),
		NotAfter:                    now.AddDate(authorityYears, 0, 0),
		IsCA:                        true,
		BasicConstraintsValid:       true,
		MaxPathLenZero:              true,
		KeyUsage:                    x509.KeyUsageCertSign,
		ExtKeyUsage:                 []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		PermittedDNSDomainsCritical: true, // also marks the constraints below as critical
		// A certificate names its node by a URI such as berth://worker/ID, so the "domain" is the role.
		PermittedURIDomains: []string{Server, Worker},
		ExcludedDNSDomains:  []string{""}, // all domains
		ExcludedIPRanges:    []*net.IPNet{everyIPv4, everyIPv6},
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create cluster CA: %w", err)
	}

	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("create cluster CA: %w", err)
	}
	return &Authority{certificate: certificate, key: key}, nil
}

// ParseAuthority parses the output of Authority.PEM. Errors never contain the key.
func ParseAuthority(text []byte) (*Authority, error) {
	key, certificates, err := parsePEM(text)
	if err != nil {
		return nil, fmt.Errorf("read cluster CA: %w", err)
	}

	switch {
	case key == nil || len(certificates) != 1:
		return nil, errors.New("read cluster CA: expected one certificate and its key")
	case !certificates[0].IsCA || !key.PublicKey.Equal(certificates[0].PublicKey):
		return nil, errors.New("read cluster CA: not a CA certificate, or the key doesn't match")
	}
	return &Authority{certificate: certificates[0], key: key}, nil
}

// PEM returns the CA's certificate and private key, in the form that servers store on disk.
func (a *Authority) PEM() []byte {
	return append(certificatePEM(a.certificate.Raw), keyPEM(a.key)...)
}

// Certificate returns the CA's certificate, which is public.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// Hash returns the CA's fingerprint: the SHA-256 of its certificate, in lowercase hex.
func (a *Authority) Hash() string { return AuthorityHash(a.certificate) }

// AuthorityHash is like Authority.Hash, but needs only the CA's certificate.
func AuthorityHash(authority *x509.Certificate) string { return hash(authority.Raw) }

func hash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Issue signs a certificate for a node's key, valid for 24 hours. It returns that certificate followed by the CA's, in
// PEM format.
func (a *Authority) Issue(key crypto.PublicKey, peer Peer, now time.Time) (chain []byte, err error) {
	uri, err := peer.uri()
	if err != nil {
		return nil, err
	}
	public, ok := key.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return nil, fmt.Errorf("issue certificate for %s: key must be ECDSA P-256 (got %T)", peer, key)
	}
	if now.Before(a.certificate.NotBefore) || now.After(a.certificate.NotAfter) {
		return nil, fmt.Errorf("system clock is wrong: it reads %s, when the cluster's CA isn't valid", words.Time(now))
	}

	notAfter := now.Add(nodeValidity)
	if notAfter.After(a.certificate.NotAfter) {
		notAfter = a.certificate.NotAfter
	}

	group, err := asn1.Marshal(a.raftGroup)
	if err != nil {
		return nil, fmt.Errorf("encode Raft group: %w", err)
	}

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: peer.Node},
		NotBefore:             now.Add(-backdating),
		NotAfter:              notAfter,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:                  []*url.URL{uri},
		ExtraExtensions:       []pkix.Extension{{Id: raftGroupExtension, Value: group}},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("issue certificate for %s: %w", peer, err)
	}
	return append(certificatePEM(der), certificatePEM(a.certificate.Raw)...), nil
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der})
}

func keyPEM(key *ecdsa.PrivateKey) []byte {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		panic(err) // can't happen with a P-256 key
	}
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der})
}

// parsePEM parses any number of certificates and at most one private key, in any order.
func parsePEM(text []byte) (key *ecdsa.PrivateKey, certificates []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, text = pem.Decode(text)
		switch {
		case block == nil && len(bytes.TrimSpace(text)) > 0:
			return nil, nil, errors.New("invalid PEM data")
		case block == nil:
			return key, certificates, nil
		case block.Type == certificateBlock:
			certificate, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, nil, fmt.Errorf("invalid certificate: %w", err)
			}
			certificates = append(certificates, certificate)
		case block.Type == keyBlock && key == nil:
			parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
			ec, ok := parsed.(*ecdsa.PrivateKey)
			if err != nil || !ok || ec.Curve != elliptic.P256() {
				return nil, nil, errors.New("key is corrupt or isn't ECDSA P-256")
			}
			key = ec
		default:
			return nil, nil, fmt.Errorf("unexpected PEM block %q", block.Type)
		}
	}
}

// raftGroupExtension identifies the certificate extension that holds the Raft group. It's a random number under the OID
// arc 2.25, which needs no registration.
var raftGroupExtension = asn1.ObjectIdentifier{2, 25, 1408193307}

// WithRaftGroup returns a copy of the CA that includes a Raft group in the certificates it issues. A Raft group is the
// set of servers that share one log, and `berthd recover` starts a new one.
//
// This lets two nodes compare their groups during the TLS handshake, before they exchange any messages. It also means
// that a node can claim only a group that a server has signed for it.
func (a *Authority) WithRaftGroup(group model.RaftGroup) *Authority {
	return &Authority{certificate: a.certificate, key: a.key, raftGroup: group}
}

// HasRaftGroupOf reports whether a certificate belongs to the Raft group that this CA issues certificates for.
func (a *Authority) HasRaftGroupOf(certificate *x509.Certificate) bool {
	group, err := RaftGroupOf(certificate)
	return err == nil && group.ID == a.raftGroup.ID // IDs are random, so comparing them is enough
}

// RaftGroupOf returns the Raft group in a node's certificate. It's the zero value if the certificate was issued without
// WithRaftGroup, as happens when a server rejoins.
func RaftGroupOf(certificate *x509.Certificate) (group model.RaftGroup, err error) {
	i := slices.IndexFunc(certificate.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(raftGroupExtension) })
	if i < 0 {
		return group, errors.New("certificate has no Raft group")
	}
	if _, err := asn1.Unmarshal(certificate.Extensions[i].Value, &group); err != nil {
		return group, fmt.Errorf("read Raft group from certificate: %w", err)
	}
	return group, nil
}
