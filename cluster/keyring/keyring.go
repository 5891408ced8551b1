// Package keyring encrypts secrets before they enter the Raft log. The keys and the cluster's certificate authority are
// in a file next to the log, on servers only. Keys never appear in the log or in snapshots.
package keyring

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/keyset"
	"berth/internal/message"
	"berth/model"
)

// Keyring holds a server's keys. It's immutable.
type Keyring struct {
	path      string
	content   []byte // the raw key file
	authority *trust.Authority
	keys      keyset.Set
}

// keyFile is the JSON format of the key file. Keys are listed oldest first, as in keyset.Set.
type keyFile struct {
	Keys      []sealingKey `json:"keys"`
	Authority string       `json:"authority"` // output of trust.Authority.PEM
}

// sealingKey is a key that encrypts secrets. It has the same fields as keyset.Key, plus JSON tags.
type sealingKey struct {
	ID     string `json:"id"`
	Secret []byte `json:"key"`
}

// nonceLen is the length of model.SealedSecret.Nonce.
const nonceLen = 12

// Open reads the key file at path, which must be accessible only to its owner. If the file doesn't exist, Open
// creates it with a new key and a new certificate authority.
func Open(path string) (*Keyring, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(path); err != nil {
			return nil, err
		}
	}

	// The second argument is the advice to give if other users could have read the file.
	content, err := trust.ReadKeyFile(path, "rotate all cluster secrets")
	if err != nil {
		return nil, fmt.Errorf("open keyring: %w", err)
	}

	// Don't show Unmarshal's error, because it could quote the keys.
	var file keyFile
	if err := json.Unmarshal(content, &file); err != nil || len(file.Keys) == 0 {
		return nil, message.Errorf("no keys found in %s", path).Advise("Restore the file from a backup")
	}

	k := &Keyring{path: path, content: content}
	for _, key := range file.Keys {
		if err := k.addKey(keyset.Key(key)); err != nil {
			return nil, message.Errorf("%s: %w", path, err).Advise("Restore the file from a backup")
		}
	}

	k.authority, err = trust.ParseAuthority([]byte(file.Authority))
	if err != nil {
		return nil, message.Errorf("%s: %w", path, err).Advise("Restore the file from a backup")
	}
	return k, nil
}

func (k *Keyring) addKey(key keyset.Key) error {
	if !keyset.IsValidID(key.ID) {
		return errors.New("invalid key ID: must be 1 to 32 letters and digits")
	}
	if _, err := k.keys.Find(key.ID); err == nil {
		return fmt.Errorf("duplicate key ID %s", key.ID)
	}
	if len(key.Secret) != keyset.SecretLen {
		return fmt.Errorf("key %s is %d bytes, expected %d", key.ID, len(key.Secret), keyset.SecretLen)
	}

	k.keys = append(k.keys, key)
	return nil
}

// create writes a key file with one new key and a new certificate authority.
func create(path string) error {
	authority, err := trust.NewAuthority(time.Now())
	if err != nil {
		return err
	}

	key := make([]byte, keyset.SecretLen)
	rand.Read(key) // never fails, as documented
	file := keyFile{
		Keys:      []sealingKey{{ID: rand.Text()[:8], Secret: key}},
		Authority: string(authority.PEM()),
	}

	text, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return fmt.Errorf("create encryption key: %w", err)
	}
	return durablefile.Write(path, append(text, '\n'))
}

// Authority returns the cluster's certificate authority.
func (k *Keyring) Authority() *trust.Authority { return k.authority }

// FileContent returns the raw key file, to send to a server that's joining.
func (k *Keyring) FileContent() []byte { return k.content }

// Seal encrypts a secret with AES-256-GCM, using the newest key.
func (k *Keyring) Seal(s model.Secret) (model.SealedSecret, error) {
	key := k.keys.Newest()
	// The AEAD generates a random nonce, and puts it in front of the ciphertext.
	sealed := key.AEAD().Seal(nil, nil, []byte(s.Reveal()), nil)
	return model.SealedSecret{KeyID: key.ID, Nonce: sealed[:nonceLen:nonceLen], Ciphertext: sealed[nonceLen:]}, nil
}

// Open decrypts a secret. Errors name the key and its file, but never include the secret.
func (k *Keyring) Open(s model.SealedSecret) (model.Secret, error) {
	key, err := k.keys.Find(s.KeyID)
	if err != nil {
		return model.Secret{}, message.Errorf("can't decrypt secret: %s is missing key %q", k.path, s.KeyID).
			Advise("Restore the file from a backup")
	}
	if len(s.Nonce) != nonceLen {
		return model.Secret{}, fmt.Errorf("secret encrypted with key %q is corrupt: invalid nonce length %d",
			s.KeyID, len(s.Nonce))
	}

	text, err := key.AEAD().Open(nil, nil, slices.Concat(s.Nonce, s.Ciphertext), nil)
	if err != nil {
		return model.Secret{}, fmt.Errorf("can't decrypt secret with key %q from %s: the secret or the key is corrupt",
			s.KeyID, k.path)
	}
	return model.NewSecret(string(text)), nil
}

// DeriveKeys implements keyset.Source. Callers get only derived keys, never the ones in the key file.
func (k *Keyring) DeriveKeys(purpose string) keyset.Set { return k.keys.DeriveKeys(purpose) }

// Missing returns the key IDs among ids that this server doesn't have, along with the path of the key file.
func (k *Keyring) Missing(ids []string) (missing []string, file string) {
	for _, id := range ids {
		if _, err := k.keys.Find(id); err != nil {
			missing = append(missing, id)
		}
	}
	return missing, k.path
}
