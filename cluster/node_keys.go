package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"berth/cluster/keyring"
	"berth/internal/message"
)

// openKeys loads the cluster's secret keys from secret.key. Only a standalone server creates the file if it's missing,
// because all servers in a cluster must have the same keys.
func (c *Cluster) openKeys() (err error) {
	path := filepath.Join(c.cfg.Dir, keysFile)
	if c.joinState.get().IsAlone() {
		c.Keyring, err = keyring.Open(path)
		return err
	}

	const advice = "To fetch the file from another server: `berthd rejoin`"
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return message.Errorf("%s is missing", path).Advise(advice)
	}
	c.Keyring, err = keyring.Open(path)
	if err != nil {
		return message.Errorf("%w", err).Advise(advice)
	}
	return nil
}

// acmeAccountPurpose is the label from which the ACME account's key is derived. It must never change, because ACME
// providers identify the account by that key.
const acmeAccountPurpose = "acme account"

// ACMEAccountSeed returns the secret of the cluster's ACME account, which is the same on all servers.
func (c *Cluster) ACMEAccountSeed() []byte {
	return c.DeriveKeys(acmeAccountPurpose).Oldest().Secret
}

// AuthorityHash returns the fingerprint of the cluster's certificate authority.
func (c *Cluster) AuthorityHash() string { return c.Authority().Hash() }
