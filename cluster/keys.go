package cluster

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"berth/cluster/keyring"
)

// openKeys reads secret.key. Only a server without other servers creates the file.
func (c *Cluster) openKeys() (err error) {
	const advice = "run berthd rejoin, which gets the file from another server of the cluster"
	path, m := filepath.Join(c.cfg.Dir, keysFile), c.membership.get()
	if m.IsAlone() {
		c.Keyring, err = keyring.Open(path)
		return err
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is gone: %s", path, advice)
	}
	if c.Keyring, err = keyring.Open(path); err != nil {
		return fmt.Errorf("%w, or %s", err, advice)
	}
	return nil
}

// SessionKey returns the key that protects the sessions of browsers, 32 bytes. All servers have the
// same key.
func (c *Cluster) SessionKey() []byte { return c.DeriveKey("browser sessions") }

// SSHHostKey returns the host key of the cluster's SSH gateway, which is the same on all servers.
func (c *Cluster) SSHHostKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(c.DeriveKey("ssh host key"))
}

// AuthorityHash returns the fingerprint of the cluster's certificate authority.
func (c *Cluster) AuthorityHash() string { return c.Authority().Hash() }
