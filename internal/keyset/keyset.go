// Package keyset encrypts and signs data with a set of keys. Ciphertexts and signatures include their key's ID, so they
// stay valid when a newer key is added. Both formats are persisted: read docs/internals/formats.md before you change
// them.
package keyset

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	// SecretLen is the length of Key.Secret, for AES-256.
	SecretLen = 32
	// MaxOverhead is the most that Seal adds to its input: the header, the nonce and the tag.
	MaxOverhead = 2 + maxIDLen + 12 + 16

	maxIDLen = 32
	// sealedFormat is the first byte of Seal's output, and identifies the format's version.
	sealedFormat = 1
)

// ErrInvalid reports data that's malformed, was modified, or was made for another purpose.
var ErrInvalid = errors.New("authentication failed")

// UnknownKeyError holds the ID of a key that isn't in the set. The ID comes from unauthenticated data.
type UnknownKeyError string

func (e UnknownKeyError) Error() string { return fmt.Sprintf("key %q isn't in secret.key", string(e)) }

// Key is a secret with a public ID.
type Key struct {
	ID     string // must satisfy IsValidID
	Secret []byte
}

var idPattern = regexp.MustCompile(fmt.Sprintf(`^[A-Za-z0-9]{1,%d}$`, maxIDLen))

// IsValidID reports whether id fits both output formats: 1 to 32 ASCII letters and digits.
func IsValidID(id string) bool { return idPattern.MatchString(id) }

// MAC returns the HMAC-SHA-256 of data. The caller must record the key's ID.
func (k Key) MAC(data []byte) []byte {
	mac := hmac.New(sha256.New, k.Secret)
	mac.Write(data)
	return mac.Sum(nil)
}

// Sign returns "ID_MAC", with the MAC in hex. Equal data gives equal signatures.
func (k Key) Sign(data string) string {
	mac := k.MAC([]byte(data))
	return k.ID + "_" + hex.EncodeToString(mac)
}

// AEAD returns AES-256-GCM that puts a random 12-byte nonce before the ciphertext. The caller must record the key's ID.
func (k Key) AEAD() cipher.AEAD {
	block := must(aes.NewCipher(k.Secret))
	return must(cipher.NewGCMWithRandomNonce(block))
}

// must panics on error. It's for calls that can fail only if a key has the wrong length.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Set holds at least one key, oldest first. The newest key encrypts and signs, and any key can decrypt and verify.
type Set []Key

// Source provides the cluster's keys.
type Source interface {
	// DeriveKeys returns the keys for a purpose, which are the same on all servers.
	DeriveKeys(purpose string) Set
}

// DeriveKeys derives a set of keys for one purpose. The keys keep their IDs, but their secrets reveal nothing about the
// secrets in s or the secrets for other purposes.
func (s Set) DeriveKeys(purpose string) Set {
	derived := make(Set, len(s))
	for i, k := range s {
		secret := must(hkdf.Key(sha256.New, k.Secret, nil, "berth "+purpose, SecretLen))
		derived[i] = Key{ID: k.ID, Secret: secret}
	}
	return derived
}

// Newest returns the key for new data.
func (s Set) Newest() Key { return s[len(s)-1] }

// Oldest returns the key for identities, such as an SSH host key, which must not change when a key is added.
func (s Set) Oldest() Key { return s[0] }

// Find returns the key with the given ID. It returns an UnknownKeyError if there is none, or ErrInvalid if the ID is
// malformed.
func (s Set) Find(id string) (Key, error) {
	if i := slices.IndexFunc(s, func(k Key) bool { return k.ID == id }); i >= 0 {
		return s[i], nil
	}
	if !IsValidID(id) {
		return Key{}, ErrInvalid
	}
	return Key{}, UnknownKeyError(id)
}

// Verify checks a signature from Key.Sign in constant time, using the key that the signature names.
func (s Set) Verify(data, signature string) error {
	id, _, hasID := strings.Cut(signature, "_")
	if !hasID {
		return ErrInvalid
	}

	key, err := s.Find(id)
	if err != nil {
		return err
	}

	want := key.Sign(data)
	if !hmac.Equal([]byte(signature), []byte(want)) {
		return ErrInvalid
	}
	return nil
}

// Seal encrypts plaintext with the newest key and AES-256-GCM. The result is a header (the format, the length of the
// key's ID, and the ID), a random nonce, the ciphertext and the tag. The tag also covers the header and context, so
// Open must be given the same context.
//
// Seal overwrites buffer, which may be nil or plaintext itself. It allocates if buffer is too small for the result.
func (s Set) Seal(buffer, plaintext []byte, context string) []byte {
	key := s.Newest()
	header := append([]byte{sealedFormat, byte(len(key.ID))}, key.ID...) // #nosec G115 -- at most maxIDLen

	// Move the plaintext before writing the header, because they may share the buffer.
	out := slices.Grow(buffer[:0], len(plaintext)+MaxOverhead)
	out = out[:len(header)+len(plaintext)]
	copy(out[len(header):], plaintext)
	copy(out, header)

	additionalData := append(header, context...)
	return key.AEAD().Seal(out[:len(header)], nil, out[len(header):], additionalData)
}

// Open decrypts the output of Seal, using the key that its header names.
func (s Set) Open(sealed []byte, context string) ([]byte, error) {
	if len(sealed) > 0 && sealed[0] != sealedFormat {
		return nil, fmt.Errorf("unknown encryption format %d (corrupt, or written by a newer berthd)", sealed[0])
	}

	const idOffset = 2 // the ID follows the format and its own length
	if len(sealed) < idOffset {
		return nil, ErrInvalid
	}
	headerLen := idOffset + int(sealed[1])
	if len(sealed) < headerLen {
		return nil, ErrInvalid
	}

	header := sealed[:headerLen]
	key, err := s.Find(string(header[idOffset:]))
	if err != nil {
		return nil, err
	}

	plaintext, err := key.AEAD().Open(nil, nil, sealed[len(header):], slices.Concat(header, []byte(context)))
	if err != nil {
		return nil, ErrInvalid
	}
	return plaintext, nil
}
