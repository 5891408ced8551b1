package state

import (
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// authorizedKeys holds one row for each user with SSH keys in a workspace.
var authorizedKeys = memdb.NewTable("authorized_keys", func(a *model.AuthorizedKeys) []byte {
	return memdb.Key(a.Workspace, a.User)
})

// AddAuthorizedKey stores an SSH key that lets the caller log in to their instances in a workspace, including ones that
// are already running. The key inherits the expiry and allowed client addresses of the caller's API key or token.
//
// If the same public key is already stored with an earlier expiry, the new key replaces it. The caller's expired keys
// are deleted.
type AddAuthorizedKey struct {
	ID        string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
	Name      string `cbor:"3,keyasint"`
	PublicKey string `cbor:"4,keyasint"`
}

func (c *AddAuthorizedKey) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "can't add SSH key: workspace %s is archived", w.Slug)
	}

	key := model.SSHKey{ID: c.ID, Name: c.Name, PublicKey: c.PublicKey, CreatedAt: t.at}
	if err := key.Validate(); err != nil {
		return err
	}
	if err := t.keys.confine("the SSH key", &key.Restrictions); err != nil {
		return err
	}

	// Start from the caller's keys, without those that have expired or that the new key replaces.
	own := model.AuthorizedKeys{Workspace: w.ID, User: t.env.Principal}
	if old := authorizedKeys.Get(t, "id", w.ID, t.env.Principal); old != nil {
		own.Keys = slices.DeleteFunc(slices.Clone(old.Keys), func(k model.SSHKey) bool {
			replaced := k.PublicKey == key.PublicKey && key.Outlasts(&k.Restrictions)
			return k.HasExpired(t.at) || replaced
		})
	}

	for _, existing := range own.Keys {
		switch {
		case existing.Name == key.Name:
			return model.Errorf(model.CodeExists, "SSH key %q already exists in workspace %s", key.Name, w.Slug).
				Advise("Choose a different name, or delete the existing key first")
		case existing.PublicKey == key.PublicKey:
			return model.Errorf(model.CodeExists,
				"this SSH key was already added to workspace %s as %q", w.Slug, existing.Name)
		}
	}

	if len(own.Keys) >= model.MaxSSHKeys {
		return model.Errorf(model.CodeConflict, "SSH key limit reached (%d) in workspace %s", len(own.Keys), w.Slug).
			Advise("Delete one of your keys first")
	}
	if err := checkNewID("SSH key", c.ID, findSSHKey(&own, c.ID)); err != nil {
		return err
	}

	own.Keys = append(own.Keys, key)
	authorizedKeys.Put(t, &own)
	t.result.Object = key.ID
	return nil
}

// RemoveAuthorizedKey deletes one of the caller's SSH keys.
type RemoveAuthorizedKey struct {
	ID        string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
}

func (c *RemoveAuthorizedKey) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}

	old := authorizedKeys.Get(t, "id", w.ID, t.env.Principal)
	if old == nil || findSSHKey(old, c.ID) == nil {
		return model.Errorf(model.CodeNotFound, "SSH key %.40q not found in workspace %s", c.ID, w.Slug).
			Advise("To list your keys: `berth ssh-key ls`")
	}

	t.result.Object = c.ID
	t.keys.removeSSHKeysOf(old, func(k model.SSHKey) bool { return k.ID == c.ID })
	return nil
}

// removeSSHKeysOf deletes the SSH keys in one user's row that match isRemoved, and returns how many it deleted.
func (t keyRules) removeSSHKeysOf(old *model.AuthorizedKeys, isRemoved func(model.SSHKey) bool) int {
	if !slices.ContainsFunc(old.Keys, isRemoved) {
		return 0
	}

	remaining := *old
	remaining.Keys = slices.DeleteFunc(slices.Clone(old.Keys), isRemoved)
	if len(remaining.Keys) == 0 {
		authorizedKeys.Delete(t, old)
	} else {
		authorizedKeys.Put(t, &remaining)
	}
	return len(old.Keys) - len(remaining.Keys)
}

// removeSSHKeys deletes SSH keys of all users, and returns how many it deleted. isIssued selects them by their
// IssuedWith list, which holds the IDs of the API keys that added them.
func (t keyRules) removeSSHKeys(isIssued func(with []string) bool) (count int) {
	for a := range authorizedKeys.Scan(t, "id") {
		count += t.removeSSHKeysOf(a, func(k model.SSHKey) bool { return isIssued(k.IssuedWith) })
	}
	return count
}

// confineSSHKeys gives the public keys in a new instance's environment the same expiry and allowed addresses as the
// caller's credential.
func (t instanceRules) confineSSHKeys(inst *model.Instance) error {
	if publicKeys, _ := inst.Spec.SplitSSHKeys(); len(publicKeys) == 0 {
		return nil
	}
	return t.keys.confine("the instance's SSH key", &inst.SSHKeyRestrictions)
}

// expireSSHKeys expires the public keys of the instances that were created with one of the given API keys. It returns
// how many instances it changed.
func (t instanceRules) expireSSHKeys(issuers []*model.Key) (count int) {
	for _, k := range issuers {
		for inst := range instances.Scan(t, "issuer", k.ID) {
			if !inst.SSHKeyRestrictions.HasExpired(t.at) {
				expired := *inst
				expired.SSHKeyRestrictions.ExpiresAt = t.at
				t.put(&expired)
				count++
			}
		}
	}
	return count
}

func findSSHKey(row *model.AuthorizedKeys, id string) *model.SSHKey {
	if i := slices.IndexFunc(row.Keys, func(k model.SSHKey) bool { return k.ID == id }); i >= 0 {
		return &row.Keys[i]
	}
	return nil
}

// restoreSSHKeys replaces a restored snapshot's SSH keys with those in present, which is the state from just before the
// restore. Otherwise a key that was deleted after the snapshot could be used to log in again. A snapshot from another
// cluster keeps its own keys.
func (t restorer) restoreSSHKeys(present View) {
	if present.Cluster().ID != t.cluster().ID {
		return
	}

	authorizedKeys.DeleteAll(t, "id")
	for a := range authorizedKeys.Scan(present.txn, "id") {
		if w := t.workspace(a.Workspace); w != nil && w.DeletedAt.IsZero() {
			authorizedKeys.Put(t, a)
		}
	}

	// An instance can have public keys of its own. If the instance existed just before the restore, its keys keep the
	// restrictions that they had then. Otherwise they expire, unless the API key that created the instance
	// (IssuedWith[0]) still exists and wasn't revoked.
	for inst := range instances.Scan(t, "issuer") {
		updated := *inst
		if current := present.Instance(inst.ID); current != nil {
			updated.SSHKeyRestrictions = current.SSHKeyRestrictions
		} else if k := present.Key(inst.SSHKeyRestrictions.IssuedWith[0]); k == nil || !k.RevokedAt.IsZero() {
			updated.SSHKeyRestrictions.ExpiresAt = t.at
		}
		if !updated.SSHKeyRestrictions.ExpiresAt.Equal(inst.SSHKeyRestrictions.ExpiresAt) {
			t.instances.put(&updated)
		}
	}
}

// AuthorizedKeys returns a user's SSH keys in a workspace, or nil if there are none.
func (v View) AuthorizedKeys(workspaceID, user string) *model.AuthorizedKeys {
	return authorizedKeys.Get(v.txn, "id", workspaceID, user)
}
