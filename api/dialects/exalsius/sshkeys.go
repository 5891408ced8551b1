package exalsius

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

// berth stores a user's SSH keys per model.Workspace, which exalsius calls an "organization". What exalsius calls a
// "workspace" is an instance in berth.

// SSHKey is one of the caller's SSH keys.
type SSHKey struct {
	ID    string `json:"id" format:"uuid"`
	Name  string `json:"name"`
	Scope string `json:"scope" enum:"private" doc:"always private; a key only grants access to its owner's workspaces"`
}

type sshKeys struct {
	Body struct {
		Keys  []SSHKey `json:"ssh_keys"`
		Total int      `json:"total" format:"int32"`
	}
}

// newSSHKey is the body of a request to add an SSH key. Clients send the private key, because exalsius uses it to
// log in to its nodes. berth stores only the public key, which grants access to the caller's instances.
type newSSHKey struct {
	Name       string `json:"name" required:"true"`
	PrivateKey string `json:"private_key_b64" required:"true" doc:"Base64-encoded private or public key; only the public key is stored"`
	Scope      string `json:"scope,omitempty" enum:"private" doc:"must be private; organization-wide keys aren't supported"`
}

type addSSHKeyInput struct {
	api.WorkspaceChoice
	Body newSSHKey
}

type addedSSHKey struct {
	Body struct {
		ID string `json:"ssh_key_id" format:"uuid"`
	}
}

type deleteSSHKeyInput struct {
	api.WorkspaceChoice
	ID string `path:"ssh_key_id"`
}

func listSSHKeys(_ context.Context, v *api.View, in *api.WorkspaceChoice) (*sshKeys, error) {
	organizations, err := in.FindAll(v)
	if err != nil {
		return nil, err
	}

	out := &sshKeys{}
	out.Body.Keys = []SSHKey{}
	for _, w := range organizations {
		for _, k := range native.ValidSSHKeys(v, w.ID) {
			out.Body.Keys = append(out.Body.Keys, SSHKey{ID: k.ID, Name: k.Name, Scope: "private"})
		}
	}

	out.Body.Total = len(out.Body.Keys)
	return out, nil
}

func addSSHKey(ctx context.Context, v *api.View, w *model.Workspace, in *addSSHKeyInput) (*addedSSHKey, error) {
	key, err := publicKeyOf(in.Body.PrivateKey)
	if err != nil {
		return nil, err
	}

	k, err := native.AddSSHKey(ctx, v, w, &model.AddSSHKeyRequest{Name: in.Body.Name, PublicKey: key})
	if err != nil {
		return nil, err
	}

	out := &addedSSHKey{}
	out.Body.ID = k.ID
	return out, nil
}

// publicKeyOf takes a Base64-encoded private key and returns its public key in authorized_keys format.
// If it's given a public key instead, it just decodes it. Errors never include the key.
func publicKeyOf(encoded string) (string, error) {
	encoded = strings.Join(strings.Fields(encoded), "")
	text, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return "", model.InvalidField("private_key_b64", "must be Base64-encoded")
	}
	if _, _, _, _, err := ssh.ParseAuthorizedKey(text); err == nil {
		return string(text), nil
	}

	signer, err := ssh.ParsePrivateKey(text)
	if missing, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok && missing.PublicKey != nil {
		// The private key is encrypted, but the file includes the public key in the clear.
		return string(ssh.MarshalAuthorizedKey(missing.PublicKey)), nil
	}
	if err != nil {
		return "", model.InvalidField("private_key_b64",
			"must be a private or public SSH key (for a passphrase-protected key in a legacy format, send the public key)")
	}
	return string(ssh.MarshalAuthorizedKey(signer.PublicKey())), nil
}

func deleteSSHKey(ctx context.Context, v *api.View, in *deleteSSHKeyInput) (*struct{}, error) {
	organizations, err := in.FindAll(v)
	if err != nil {
		return nil, err
	}

	// Find the organization that has the key. If none does, send the deletion to the first one anyway: the request may
	// be a retry of a successful deletion, and must then get the same response.
	workspace := ""
	if len(organizations) > 0 {
		workspace = organizations[0].ID
	}

	id := model.CanonicalID(in.ID)
	for _, w := range organizations {
		if slices.ContainsFunc(native.SSHKeys(v, w.ID), func(k *model.SSHKey) bool { return k.ID == id }) {
			workspace = w.ID
			break
		}
	}

	err = native.RemoveSSHKey(ctx, v, workspace, in.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		err = model.Errorf(model.CodeNotFound,
			"SSH key %q not found. To list your keys: GET /v1/management/ssh-keys", in.ID)
	}
	return nil, err
}
