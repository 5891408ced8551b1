// Package keysettest provides predictable keys for tests.
package keysettest

import (
	"crypto/sha256"

	"berth/internal/keyset"
)

// New returns a set with the given IDs, oldest first. Equal IDs have equal secrets.
func New(ids ...string) (keys keyset.Set) {
	for _, id := range ids {
		secret := sha256.Sum256([]byte(id))
		keys = append(keys, keyset.Key{ID: id, Secret: secret[:]})
	}
	return keys
}
