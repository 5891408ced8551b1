// Package keyring encrypts secrets before they enter the Raft log. The keys and the cluster's certificate authority are
// in a file next to the log, on servers only. Keys never appear in the log or in snapshots.
package keyring

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/model"
)

// Keyring holds the keys of a server. A Keyring is immutable.
type Keyring struct {
	path      string
	content   []byte // of the file at path
	authority *trust.Authority
	sealingID string // id of the key for new secrets
	sealing   []byte // the key for new secrets
	oldest    []byte // the first key of the file
	keys      map[string]cipher.AEAD
}

// keyFile is the content of the file. The last key encrypts new secrets, and every key
// decrypts.
type keyFile struct {
	Keys      []sealingKey `json:"keys"`
	Authority string       `json:"authority"` // output of trust.Authority.PEM
}

type sealingKey struct {
	ID  string `json:"id"`
	Key []byte `json:"key"`
}

// sealingKeyLen is the length of a key for AES-256.
const sealingKeyLen = 32

// Open reads the file with the keys. If there is no file, Open creates a new key and a new
// authority. Only the owner may have access to the file.
func Open(path string) (*Keyring, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(path); err != nil {
			return nil, err
		}
	}
	content, err := trust.ReadKeyFile(path, "rotate all cluster secrets")
	if err != nil {
		return nil, fmt.Errorf("open keyring: %w", err)
	}
	var file keyFile
	// The error of Unmarshal isn't shown, because it may quote the keys.
	if json.Unmarshal(content, &file) != nil || len(file.Keys) == 0 {
		return nil, message.Errorf("no keys found in %s", path).Advise("Restore the file from a backup")
	}
	k := &Keyring{path: path, content: content, oldest: file.Keys[0].Key, keys: map[string]cipher.AEAD{}}
	for _, key := range file.Keys {
		block, err := aes.NewCipher(key.Key)
		if err != nil || len(key.Key) != sealingKeyLen {
			return nil, message.Errorf("key %s in %s is %d bytes, expected %d", key.ID, path, len(key.Key), sealingKeyLen).
				Advise("Restore the file from a backup")
		}
		if k.keys[key.ID], err = cipher.NewGCM(block); err != nil {
			return nil, fmt.Errorf("key %s in %s: %w", key.ID, path, err)
		}
		k.sealingID, k.sealing = key.ID, key.Key
	}
	if k.authority, err = trust.ParseAuthority([]byte(file.Authority)); err != nil {
		return nil, message.Errorf("%s: %w", path, err).Advise("Restore the file from a backup")
	}
	return k, nil
}

func create(path string) error {
	authority, err := trust.NewAuthority(time.Now())
	if err != nil {
		return err
	}
	key := make([]byte, sealingKeyLen)
	rand.Read(key) // never fails, as documented
	text, err := json.MarshalIndent(keyFile{Keys: []sealingKey{{ID: rand.Text()[:8], Key: key}}, Authority: string(authority.PEM())}, "", "  ")
	if err != nil {
		return fmt.Errorf("create encryption key: %w", err)
	}
	return durablefile.Write(path, append(text, '\n'))
}

// Authority returns the cluster's certificate authority.
func (k *Keyring) Authority() *trust.Authority { return k.authority }

// FileContent returns the content of the file, for a joining server.
func (k *Keyring) FileContent() []byte { return k.content }

// Seal encrypts a secret with AES-256-GCM.
func (k *Keyring) Seal(s model.Secret) (model.SealedSecret, error) {
	aead := k.keys[k.sealingID]
	nonce := make([]byte, aead.NonceSize())
	rand.Read(nonce) // never fails, as documented
	return model.SealedSecret{
		KeyID: k.sealingID, Nonce: nonce, Ciphertext: aead.Seal(nil, nonce, []byte(s.Reveal()), nil),
	}, nil
}

// Open decrypts a secret. An error names the key and its file, never the secret.
func (k *Keyring) Open(s model.SealedSecret) (model.Secret, error) {
	aead := k.keys[s.KeyID]
	if aead == nil {
		return model.Secret{}, message.Errorf("can't decrypt secret: %s is missing key %q", k.path, s.KeyID).
			Advise("Restore the file from a backup")
	}
	if len(s.Nonce) != aead.NonceSize() {
		return model.Secret{}, fmt.Errorf("secret encrypted with key %q is corrupt: invalid nonce length %d", s.KeyID, len(s.Nonce))
	}
	text, err := aead.Open(nil, s.Nonce, s.Ciphertext, nil)
	if err != nil {
		return model.Secret{}, fmt.Errorf("can't decrypt secret with key %q from %s: the secret or the key is corrupt", s.KeyID, k.path)
	}
	return model.NewSecret(string(text)), nil
}

// DeriveKey returns a secret key of 32 bytes for a purpose, which is the same on all servers. A new key for
// secrets also changes the derived keys. A derived key reveals nothing about the keys of the file.
func (k *Keyring) DeriveKey(purpose string) []byte { return deriveKey(k.sealing, purpose) }

// DeriveStorageKey is DeriveKey for stored data, which must stay readable: a new key for secrets doesn't change the result.
func (k *Keyring) DeriveStorageKey(purpose string) []byte {
	return deriveKey(k.oldest, "storage: "+purpose)
}

func deriveKey(secret []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, secret, nil, "berth "+purpose, sealingKeyLen)
	if err != nil {
		panic(err) // only for a key that is longer than HKDF allows
	}
	return key
}

// Missing returns which of the key ids this server lacks, and the path of the file with the
// keys.
func (k *Keyring) Missing(ids []string) (missing []string, file string) {
	for _, id := range ids {
		if k.keys[id] == nil {
			missing = append(missing, id)
		}
	}
	return missing, k.path
}
