package oidc

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// fileKeys holds the public keys in a JSON Web Key Set file, and reloads them when the file changes.
type fileKeys struct {
	path string

	mu         sync.Mutex
	loaded     *oidc.StaticKeySet
	modifiedAt time.Time // the file's modification time when it was loaded
}

// VerifySignature implements oidc.KeySet.
func (f *fileKeys) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	keys, err := f.current()
	if err != nil {
		return nil, err
	}
	return keys.VerifySignature(ctx, token)
}

// current returns the keys in the file. If the file has become unreadable or invalid, it returns the last good keys.
func (f *fileKeys) current() (*oidc.StaticKeySet, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if err := f.reloadIfChanged(); err != nil && f.loaded == nil {
		return nil, fmt.Errorf("load token signing keys: %w", err)
	}
	return f.loaded, nil
}

// reloadIfChanged reads the file unless the loaded keys are still current. The caller must hold f.mu.
func (f *fileKeys) reloadIfChanged() error {
	info, err := os.Stat(f.path)
	if err != nil {
		return err
	}
	if f.loaded != nil && info.ModTime().Equal(f.modifiedAt) {
		return nil
	}

	keys, err := readKeys(f.path)
	if err != nil {
		return err
	}
	f.loaded = keys
	f.modifiedAt = info.ModTime()
	return nil
}

func readKeys(path string) (*oidc.StaticKeySet, error) {
	text, err := os.ReadFile(path) // #nosec G304 -- the operator names it
	if err != nil {
		return nil, err
	}

	var set jose.JSONWebKeySet
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("%s isn't a valid JSON Web Key Set (RFC 7517): %w", path, err)
	}

	keys := &oidc.StaticKeySet{}
	for _, k := range set.Keys {
		// Skip symmetric keys, which have no public part, and keys that are meant for encryption rather than signing.
		public := k.Public().Key
		if public != nil && k.Use != "enc" {
			keys.PublicKeys = append(keys.PublicKeys, public)
		}
	}

	if len(keys.PublicKeys) == 0 {
		return nil, fmt.Errorf("no public signing keys found in %s", path)
	}
	return keys, nil
}
