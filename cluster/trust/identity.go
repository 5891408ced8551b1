package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"berth/internal/durablefile"
	"berth/internal/message"
)

// Identity is a node's private key and certificate. It's immutable, so renewing the certificate creates a new Identity.
type Identity struct {
	key       *ecdsa.PrivateKey
	leaf      *x509.Certificate
	authority *x509.Certificate
	peer      Peer
}

// NewKey generates a private key for a node.
func NewKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate key: %w", err)
	}
	return key, nil
}

// NewIdentity combines a key with the output of Authority.Issue. It accepts an expired certificate, because the node
// needs it to request a new one.
func NewIdentity(key *ecdsa.PrivateKey, chain []byte) (*Identity, error) {
	_, certificates, err := parsePEM(chain)
	if err != nil {
		return nil, fmt.Errorf("read node certificate: %w", err)
	}
	return newIdentity(key, certificates)
}

func newIdentity(key *ecdsa.PrivateKey, certificates []*x509.Certificate) (*Identity, error) {
	if key == nil || len(certificates) != 2 {
		return nil, errors.New("node identity requires a key, a node certificate and a CA certificate")
	}

	leaf := certificates[0]
	authority := certificates[1]
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("node certificate doesn't match its key")
	}

	// Verify at the last valid moment instead of now, so that an expired certificate passes.
	peer, err := VerifyCertificate(leaf, authority, leaf.NotAfter)
	if err != nil {
		return nil, fmt.Errorf("verify node certificate: %w", err)
	}
	return &Identity{key: key, leaf: leaf, authority: authority, peer: peer}, nil
}

// Key returns the node's private key.
func (i *Identity) Key() *ecdsa.PrivateKey { return i.key }

// Peer returns the node's ID and role.
func (i *Identity) Peer() Peer { return i.peer }

// Certificate returns the node's certificate.
func (i *Identity) Certificate() *x509.Certificate { return i.leaf }

// Authority returns the certificate of the cluster's CA.
func (i *Identity) Authority() *x509.Certificate { return i.authority }

// NotAfter returns when the node's certificate expires.
func (i *Identity) NotAfter() time.Time { return i.leaf.NotAfter }

// IsDue reports whether the certificate should be renewed. That's the case once half of its lifetime has passed, or if
// it isn't valid yet because the clock was ahead when it was issued.
func (i *Identity) IsDue(now time.Time) bool {
	if now.Before(i.leaf.NotBefore) {
		return true
	}

	issued := i.leaf.NotBefore.Add(backdating)
	lifetime := i.leaf.NotAfter.Sub(issued)
	renewAt := issued.Add(lifetime / 2)
	return !now.Before(renewAt)
}

// ReadKeyFile reads a file that contains a private key or another secret. It fails if other users can access the file.
// afterLeak is added to that error's advice, and tells the user what to do if someone else may have read the secret.
func ReadKeyFile(path, afterLeak string) ([]byte, error) {
	const groupOrOthers = 0o077

	// If Stat fails, leave it to ReadFile to report the problem.
	info, err := os.Stat(path)
	if err == nil && info.Mode().Perm()&groupOrOthers != 0 {
		return nil, message.Errorf("%s is accessible to other users (mode %04o)", path, info.Mode().Perm()).
			Advise("Run chmod 600 on it. If someone may have read it, also %s", afterLeak)
	}
	return os.ReadFile(path)
}

// LoadIdentity reads a file written by Identity.Save. If there is none, the error wraps fs.ErrNotExist. Errors never
// contain the key.
func LoadIdentity(path string) (*Identity, error) {
	text, err := ReadKeyFile(path, "reset the node key (berth admin node reset-key NODE)")
	if err != nil {
		return nil, fmt.Errorf("read node identity: %w", err)
	}

	key, certificates, err := parsePEM(text)
	if err != nil {
		return nil, message.Errorf("invalid node identity in %s: %w", path, err).
			Advise("Restore the file from a backup or, if this node is a server, run `berthd rejoin`")
	}

	i, err := newIdentity(key, certificates)
	if err != nil {
		return nil, message.Errorf("%s: %w", path, err).Advise("Restore the file from a backup")
	}
	return i, nil
}

// Save writes the identity to a file with mode 0600. The write is atomic, even across a power failure.
func (i *Identity) Save(path string) error {
	text := slices.Concat(keyPEM(i.key), certificatePEM(i.leaf.Raw), certificatePEM(i.authority.Raw))
	if err := durablefile.Write(path, text); err != nil {
		return fmt.Errorf("write node identity: %w", err)
	}
	return nil
}
