package model

import (
	"crypto/sha256"
	"encoding/base64"
	"regexp"
	"strings"
	"time"

	"berth/model/process"
)

// MaxSSHKeys is the maximum number of SSH keys that a user can store in a workspace.
const MaxSSHKeys = 100

// SSHKey is a public key that lets a user log in to their own instances.
type SSHKey struct {
	ID        string    `json:"id" cbor:"1,keyasint"`
	Name      string    `json:"name" cbor:"2,keyasint"`
	PublicKey string    `json:"public_key" cbor:"3,keyasint" doc:"key type and key, in authorized_keys format"`
	CreatedAt time.Time `json:"created_at" cbor:"4,keyasint"`
	// Restrictions say how long the key is valid, and from which addresses.
	Restrictions
}

// AuthorizedKeys holds a user's SSH keys in one workspace. An instance's SSH server accepts its owner's keys.
type AuthorizedKeys struct {
	Workspace string   `cbor:"1,keyasint"`
	User      string   `cbor:"2,keyasint"`
	Keys      []SSHKey `cbor:"3,keyasint"`
}

// publicKeyForm matches a public key with no options or comment. The state machine uses this pattern instead of an SSH
// parser, because servers with different versions of the parser could disagree.
var publicKeyForm = regexp.MustCompile(`^(ssh|ecdsa|sk)-[a-zA-Z0-9@.-]+ [A-Za-z0-9+/]+={0,2}$`)

// Validate checks the key's name and format.
func (k *SSHKey) Validate() error {
	if err := validateRequiredName("name", k.Name); err != nil {
		return err
	}
	if err := validateNotID("name", k.Name); err != nil {
		return err
	}

	if err := validateText("public_key", k.PublicKey, MaxText); err != nil {
		return err
	}
	if !publicKeyForm.MatchString(k.PublicKey) {
		return InvalidField("public_key", "must be an OpenSSH public key, e.g. ssh-ed25519 AAAA…")
	}
	return nil
}

// Fingerprint returns the fingerprint as ssh-keygen -l prints it.
func (k *SSHKey) Fingerprint() string {
	_, text, _ := strings.Cut(k.PublicKey, " ")
	key, _ := base64.StdEncoding.DecodeString(text) // The API parsed the key before it was stored.
	sum := sha256.Sum256(key)
	return "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
}

// TextSize returns the total size of the keys' strings in bytes.
func (a *AuthorizedKeys) TextSize() (n int) {
	for _, key := range a.Keys {
		n += len(key.ID) + len(key.Name) + len(key.AuthorizedLine(key.PublicKey))
	}
	return n
}

// sshKeyVariable is the environment variable that lists public keys for an instance's SSH server to accept, one per
// line.
const sshKeyVariable = "BERTH_SSH_KEY"

// SplitSSHKeys separates the spec's environment into the public keys in BERTH_SSH_KEY and all other variables.
func (s *RunSpec) SplitSSHKeys() (publicKeys []string, others []process.EnvVar) {
	for _, e := range s.Env {
		if e.Name != sshKeyVariable {
			others = append(others, e)
			continue
		}

		for line := range strings.Lines(e.Value) {
			line = strings.TrimSpace(line)
			if line != "" {
				publicKeys = append(publicKeys, line)
			}
		}
	}
	return publicKeys, others
}

// AddSSHKeyRequest adds an SSH key for the caller.
type AddSSHKeyRequest struct {
	Name      string `json:"name,omitempty" doc:"key name (default: the key's comment)"`
	PublicKey string `json:"public_key" required:"true" doc:"line from authorized_keys or a .pub file, without options"`
}
