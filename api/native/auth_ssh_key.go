package native

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"berth/api"
	"berth/model"
	"berth/state"
)

type addSSHKeyInput struct {
	api.WorkspaceTarget
	Body model.AddSSHKeyRequest
}

type sshKeyInput struct {
	api.WorkspaceTarget
	api.ReadOptions
	Key string `path:"key" doc:"SSH key ID or name"`
}

type removeSSHKeyInput struct {
	api.WorkspaceTarget
	Key string `path:"key" doc:"SSH key ID or name"`
}

func registerSSHKeys(r *api.Router) {
	api.AddRoute(r, "GET /workspaces/{id}/ssh-keys", "list-ssh-keys",
		"List your SSH keys in a workspace, oldest first", api.WithTarget(listSSHKeys))
	api.AddObject(r, "POST /workspaces/{id}/ssh-keys", "add-ssh-key",
		"Add an SSH key. It grants access to your instances in the workspace, including running ones, "+
			"and inherits the expiration and address restrictions of your credentials",
		api.WithTarget(addSSHKey), api.ReturnCreated)
	api.AddObject(r, "GET /workspaces/{id}/ssh-keys/{key}", "get-ssh-key",
		"Get one of your SSH keys", api.WithTarget(getSSHKey))
	api.AddRoute(r, "DELETE /workspaces/{id}/ssh-keys/{key}", "remove-ssh-key", "Delete an SSH key", removeSSHKey)
}

func listSSHKeys(
	_ context.Context, v *api.View, w *model.Workspace, in *workspaceListInput,
) (*api.PageResponse[model.SSHKey], error) {
	keys := slices.Values(SSHKeys(v, w.ID))
	return api.Paginate(v, "SSH keys of "+w.ID, &in.Paging, keys, func(k *model.SSHKey) string { return k.ID })
}

func getSSHKey(_ context.Context, v *api.View, w *model.Workspace, in *sshKeyInput) (*model.SSHKey, error) {
	for _, k := range SSHKeys(v, w.ID) {
		if k.ID == model.CanonicalID(in.Key) || k.Name == in.Key {
			return k, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "SSH key %q not found in workspace %s", in.Key, w.Slug).
		Advise("To list your keys: `berth ssh-key ls`")
}

func addSSHKey(ctx context.Context, v *api.View, w *model.Workspace, in *addSSHKeyInput) (*model.SSHKey, error) {
	return AddSSHKey(ctx, v, w, &in.Body)
}

func removeSSHKey(ctx context.Context, v *api.View, in *removeSSHKeyInput) (*struct{}, error) {
	return nil, RemoveSSHKey(ctx, v, in.ID, in.Key)
}

// SSHKeys returns the caller's SSH keys in a workspace, oldest first.
func SSHKeys(v *api.View, workspaceID string) (keys []*model.SSHKey) {
	if authorized := v.AuthorizedKeys(workspaceID, v.Caller.User); authorized != nil {
		for i := range authorized.Keys {
			keys = append(keys, &authorized.Keys[i])
		}
	}
	return keys
}

// ValidSSHKeys is like SSHKeys, but leaves out expired keys.
func ValidSSHKeys(v *api.View, workspaceID string) []*model.SSHKey {
	return slices.DeleteFunc(SSHKeys(v, workspaceID), func(k *model.SSHKey) bool { return k.HasExpired(v.Now()) })
}

// AddSSHKey adds an SSH key for the caller in a workspace.
func AddSSHKey(ctx context.Context, v *api.View, w *model.Workspace, r *model.AddSSHKeyRequest) (*model.SSHKey, error) {
	key, comment, err := parsePublicKey(r.PublicKey)
	if err != nil {
		return nil, err
	}

	name := cmp.Or(r.Name, comment)
	res, err := v.Propose(ctx, &state.AddAuthorizedKey{Workspace: w.ID, Name: name, PublicKey: key})
	if err != nil {
		return nil, err
	}

	for _, k := range SSHKeys(v, w.ID) {
		if k.ID == res.Object {
			return k, nil
		}
	}

	// Another request has already deleted the key, so describe it from this request's values.
	return &model.SSHKey{ID: res.Object, Name: name, PublicKey: key}, nil
}

// parsePublicKey splits an authorized_keys line into the key, including its type, and the comment.
func parsePublicKey(line string) (key, comment string, err error) {
	parsed, comment, options, rest, err := ssh.ParseAuthorizedKey([]byte(line))
	switch {
	case err != nil:
		return "", "", model.InvalidField("public_key",
			"must be an OpenSSH public key, as found in a .pub file (ssh-ed25519 AAAA… name)")
	case len(options) > 0:
		return "", "", model.InvalidField("public_key", "key options aren't supported (got %.40q)", options[0])
	case len(bytes.TrimSpace(rest)) > 0:
		return "", "", model.InvalidField("public_key", "must be a single key on one line")
	}

	if _, ok := parsed.(*ssh.Certificate); ok {
		return "", "", model.InvalidField("public_key", "must be a public key, not a certificate")
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(parsed))), comment, nil
}

// RemoveSSHKey deletes the caller's SSH key with the given ID or name.
func RemoveSSHKey(ctx context.Context, v *api.View, workspaceRef, ref string) error {
	w, err := v.FindWorkspace(workspaceRef)
	if err != nil {
		return err
	}

	// ref is an ID, unless one of the caller's keys has that name.
	id := model.CanonicalID(ref)
	keys := SSHKeys(v, w.ID)
	if i := slices.IndexFunc(keys, func(k *model.SSHKey) bool { return k.Name == ref }); i >= 0 {
		id = keys[i].ID
	}

	_, err = v.Propose(ctx, &state.RemoveAuthorizedKey{Workspace: w.ID, ID: id})
	return err
}
