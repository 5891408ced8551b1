package model

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"
)

// SealedSecret is an encrypted secret, as stored in the Raft log and in snapshots. The key is stored in neither. It's
// kept in secret.key (mode 0600) in berthd's data directory.
type SealedSecret struct {
	KeyID      string `json:"key_id" cbor:"1,keyasint"`
	Nonce      []byte `json:"nonce" cbor:"2,keyasint"`
	Ciphertext []byte `json:"ciphertext" cbor:"3,keyasint"`
}

// Secret holds a plaintext secret in memory. Printing or encoding it in any way produces "[redacted]". Only Reveal
// returns the plaintext.
type Secret struct {
	// text is a pointer because fmt doesn't call Secret's methods when a Secret is an unexported field of another
	// struct. It prints the fields instead, and a pointer shows only an address.
	text *string
}

// NewSecret returns a Secret with the given text.
func NewSecret(text string) Secret { return Secret{&text} }

// Reveal returns the plaintext, or "" for the zero Secret.
func (s Secret) Reveal() string { return TextOf(s.text) }

const redacted = "[redacted]"

func (s Secret) String() string { return redacted }

// Format prints "[redacted]" for every fmt verb, including %d and %x.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalText returns "[redacted]" to encoders such as encoding/json and slog.
func (s Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// Limits on secrets.
const (
	MaxSecretSize      = MaxArgumentSize // bytes in a value, which has to fit in an environment variable
	MaxSecretsPerSpec  = 32              // few enough that a process can start with all of them
	sealedSecretExcess = 64              // bytes that encryption can add
)

// NamedSecret is a secret that's stored in a workspace. Instances receive its value as an environment variable. The
// value never appears in an API response.
type NamedSecret struct {
	Workspace   string       `json:"workspace" cbor:"1,keyasint"`
	Owner       string       `json:"owner,omitempty" cbor:"2,keyasint,omitempty" doc:"user whose instances can use the secret; omitted for workspace-wide secrets"`
	Shared      bool         `json:"shared" cbor:"-" doc:"whether all instances in the workspace can use the secret"` // set by the API
	Name        string       `json:"name" cbor:"3,keyasint"`
	Value       SealedSecret `json:"-" cbor:"4,keyasint"`
	CreatedAt   time.Time    `json:"created_at" cbor:"5,keyasint"`
	UpdatedAt   time.Time    `json:"updated_at" cbor:"6,keyasint"`
	ModifyIndex uint64       `json:"modify_index" cbor:"7,keyasint"`
	// Earlier holds the most recently replaced values, newest first. An old credential may still be valid and may still
	// be in a file, so berth includes these when it scans for leaked secrets. They're never passed to a container.
	Earlier []SealedSecret `json:"-" cbor:"720,keyasint,omitempty"`
}

// MaxEarlierValues limits NamedSecret.Earlier.
const MaxEarlierValues = 3

// Size returns the total size in bytes of the current and earlier encrypted values.
func (s *NamedSecret) Size() int {
	size := len(s.Value.Ciphertext)
	for _, value := range s.Earlier {
		size += len(value.Ciphertext)
	}
	return size
}

// Validate checks the name and the size of the encrypted value.
func (s *NamedSecret) Validate() error {
	if err := ValidateEnvName("name", s.Name); err != nil {
		return err
	}

	size := len(s.Value.KeyID) + len(s.Value.Nonce) + len(s.Value.Ciphertext)
	if size > MaxSecretSize+sealedSecretExcess {
		return InvalidField("value", "too large (max %d bytes)", MaxSecretSize)
	}
	return nil
}

// ValidateSecretValue checks a secret's plaintext. The error never includes the value.
func ValidateSecretValue(value string) error {
	if value == "" {
		return InvalidField("value", "can't be empty")
	}
	return validateText("value", value, MaxSecretSize)
}

// SecretRef exposes a NamedSecret to a container as an environment variable.
type SecretRef struct {
	Name string `json:"name" cbor:"1,keyasint"`
	Env  string `json:"env,omitempty" cbor:"2,keyasint,omitempty" doc:"environment variable to set (default: the secret's name)"`
}

// EnvName returns the name of the environment variable that receives the value.
func (r SecretRef) EnvName() string { return cmp.Or(r.Env, r.Name) }

// Key returns the key under which the value is sent to the node in Assignment.Secrets. That map also holds a template's
// secret variables, but their names can't contain a space, so the keys never collide.
func (r SecretRef) Key() string { return "secret " + r.Name }

// hasSecretFor reports whether one of refs sets the given environment variable.
func hasSecretFor(refs []SecretRef, variable string) bool {
	return slices.ContainsFunc(refs, func(r SecretRef) bool { return r.EnvName() == variable })
}

func validateSecretRefs(refs []SecretRef) error {
	if err := validateCount("secrets", len(refs), MaxSecretsPerSpec); err != nil {
		return err
	}

	for i, r := range refs {
		if err := ValidateEnvName("secrets", r.Name); err != nil {
			return err
		}
		if err := ValidateEnvName("secrets", r.EnvName()); err != nil {
			return err
		}
		if hasSecretFor(refs[:i], r.EnvName()) {
			return InvalidField("secrets", "environment variable %s is set by more than one secret", r.EnvName())
		}
	}
	return nil
}

// SetSecretRequest creates or replaces a secret.
type SetSecretRequest struct {
	Value  string `json:"value" writeOnly:"true" doc:"secret value (max 32 KiB); never returned"`
	Shared bool   `json:"shared,omitempty" doc:"make the secret available to all instances in the workspace; requires the owner or admin role"`
}
