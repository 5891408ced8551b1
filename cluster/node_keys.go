package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"berth/cluster/keyring"
	"berth/internal/message"
)

// openKeys reads secret.key. Only a server without other servers creates the file.
func (c *Cluster) openKeys() (err error) {
	const advice = "To fetch the file from another server: `berthd rejoin`"
	path := filepath.Join(c.cfg.Dir, keysFile)
	m := c.joinState.get()
	if m.IsAlone() {
		c.Keyring, err = keyring.Open(path)
		return err
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return message.Errorf("%s is missing", path).Advise(advice)
	}

	if c.Keyring, err = keyring.Open(path); err != nil {
		return message.Errorf("%w", err).Advise(advice)
	}
	return nil
}

// acmeAccountPurpose must not change, because certificate authorities know the account by the key that derives from it.
const acmeAccountPurpose = "acme account"

// ACMEAccountSeed returns the secret of the cluster's ACME account, which is the same on all servers.
func (c *Cluster) ACMEAccountSeed() []byte { return c.DeriveKeys(acmeAccountPurpose).Oldest().Secret }

// AuthorityHash returns the fingerprint of the cluster's certificate authority.
func (c *Cluster) AuthorityHash() string { return c.Authority().Hash() }
