package model

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"regexp"
	"strings"
	"time"

	"berth/model/process"
)

// MaxSSHKeys is the largest number of SSH keys that a user can store in a workspace.
const MaxSSHKeys = 100

// SSHKey is a public key with which a user logs in to own instances.
type SSHKey struct {
	ID        string    `json:"id" cbor:"1,keyasint"`
	Name      string    `json:"name" cbor:"2,keyasint"`
	PublicKey string    `json:"public_key" cbor:"3,keyasint" doc:"key type and key, in authorized_keys format"`
	CreatedAt time.Time `json:"created_at" cbor:"4,keyasint"`
	// Bounds say until when, and from which addresses, the key is valid.
	Restrictions
}

// AuthorizedKeys are the SSH keys of a user in a workspace. The SSH server of an instance accepts
// the keys of the instance's owner.
type AuthorizedKeys struct {
	Workspace string   `cbor:"1,keyasint"`
	User      string   `cbor:"2,keyasint"`
	Keys      []SSHKey `cbor:"3,keyasint"`
}

// publicKeyForm matches a public key without options and comment. The state machine checks keys with this pattern
// instead of an SSH parser: servers with different versions of a parser could get different results.
var publicKeyForm = regexp.MustCompile(`^(ssh|ecdsa|sk)-[a-zA-Z0-9@.-]+ [A-Za-z0-9+/]+={0,2}$`)

// Validate checks the name and the form of the key.
func (k *SSHKey) Validate() error {
	if err := cmp.Or(validateRequiredName("name", k.Name), validateNotID("name", k.Name), validateText("public_key", k.PublicKey, MaxText)); err != nil {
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
	key, _ := base64.StdEncoding.DecodeString(text) // error ignored: the API parses a key before it is stored
	sum := sha256.Sum256(key)
	return "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
}

// TextSize returns the number of bytes of all texts.
func (a *AuthorizedKeys) TextSize() (n int) {
	for i := range a.Keys {
		n += len(a.Keys[i].ID) + len(a.Keys[i].Name) + len(a.Keys[i].AuthorizedLine(a.Keys[i].PublicKey))
	}
	return n
}

// sshKeyVariable is the environment variable with public keys for berth's SSH server in one instance, one in each line.
const sshKeyVariable = "BERTH_SSH_KEY"

// SplitSSHKeys returns the public keys that the environment has for berth's SSH server, and the other variables.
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

// AddSSHKeyRequest stores an SSH key of the caller.
type AddSSHKeyRequest struct {
	Name      string `json:"name,omitempty" doc:"key name (default: the key's comment)"`
	PublicKey string `json:"public_key" required:"true" doc:"line from authorized_keys or a .pub file, without options"`
}
