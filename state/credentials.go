package state

import (
	"cmp"
	"iter"
	"slices"

	"berth/model"
	"berth/runtime/oci"
	"berth/state/memdb"
)

// secrets has the secrets of users and workspaces. Their values are encrypted in the log and in
// snapshots.
var secrets = memdb.NewTable("secrets", func(s *model.NamedSecret) []byte {
	return memdb.Key(s.Workspace, s.Owner, s.Name)
})

// SetSecret creates or replaces a secret. Containers get the new value at their next start.
type SetSecret struct {
	Name      string             `cbor:"1,keyasint"`
	Workspace string             `cbor:"2,keyasint"`
	Value     model.SealedSecret `cbor:"3,keyasint"`
	Shared    bool               `cbor:"4,keyasint,omitempty"` // for all instances of the workspace, not only for those of the caller
}

func (c *SetSecret) apply(t *entryTx) error {
	w, owner, err := t.requireSecretOwner(c.Workspace, c.Shared)
	if err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "workspace %s is archived: secrets can't be set in it any more", w.Slug)
	}
	s := &model.NamedSecret{Workspace: w.ID, Owner: owner, Name: c.Name, Value: c.Value, CreatedAt: t.at, UpdatedAt: t.at, ModifyIndex: t.index}
	if err := s.Validate(); err != nil {
		return err
	}
	if old := secrets.Get(t, "id", w.ID, owner, c.Name); old != nil {
		s.CreatedAt = old.CreatedAt
	}
	secrets.Put(t, s)
	t.addSecretEvent(s, "set")
	return nil
}

// RemoveSecret deletes a secret. Instances that need the secret can't start any more.
type RemoveSecret struct {
	Name      string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
	Shared    bool   `cbor:"3,keyasint,omitempty"`
}

func (c *RemoveSecret) apply(t *entryTx) error {
	w, owner, err := t.requireSecretOwner(c.Workspace, c.Shared)
	if err != nil {
		return err
	}
	old := secrets.Get(t, "id", w.ID, owner, c.Name)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "%s has no secret %.40q: berth secret ls shows them", cmp.Or(owner, "workspace "+w.Slug), c.Name)
	}
	secrets.Delete(t, old)
	t.addSecretEvent(old, "removed")
	return nil
}

// requireSecretOwner returns the workspace and the owner of the caller's secrets, or of the shared
// secrets if the caller may change them.
func (t *entryTx) requireSecretOwner(workspaceID string, shared bool) (w *model.Workspace, owner string, err error) {
	if shared {
		w, err = t.requireWorkspaceAdmin(workspaceID)
		return w, "", err
	}
	w, err = t.requireMember(workspaceID)
	return w, t.env.Principal, err
}

// addSecretEvent reports a change of a shared secret. The names of other secrets are only for their
// owners, so they have no event.
func (t *entryTx) addSecretEvent(s *model.NamedSecret, what string) {
	t.result.Object = s.Name
	if s.Owner == "" {
		t.addEvent(model.Event{Type: "secret." + what, Object: s.Name, Workspace: s.Workspace,
			Message: "secret " + s.Name + " of the workspace " + what + " by " + t.env.Principal})
	}
}

// checkSecrets refuses the start of an instance that needs a missing secret.
func (t instanceRules) checkSecrets(inst *model.Instance) error {
	for _, r := range inst.Spec.Secrets {
		if _, err := t.view().Secret(inst, r.Name); err != nil {
			return err
		}
	}
	return nil
}

// Secret returns the secret that an instance gets by this name: the secret of the instance's owner, or else the shared
// secret of the workspace. So no instance gets the secret of another user, whoever has created or started the instance.
func (v View) Secret(inst *model.Instance, name string) (*model.NamedSecret, error) {
	if s := cmp.Or(secrets.Get(v.txn, "id", inst.Workspace, inst.Owner, name), secrets.Get(v.txn, "id", inst.Workspace, "", name)); s != nil {
		return s, nil
	}
	return nil, model.Errorf(model.CodeConflict, "instance %s needs the secret %s, and neither %s nor the workspace has a secret of this name: create it with berth secret set %s",
		inst.Name, name, cmp.Or(inst.Owner, "its owner"), name)
}

// Secrets returns the shared secrets of a workspace, then those of a user, each in order of name.
func (v View) Secrets(workspaceID, user string) iter.Seq[*model.NamedSecret] {
	return memdb.Filter(secrets.Scan(v.txn, "id", workspaceID), func(s *model.NamedSecret) bool { return s.Owner == "" || s.Owner == user })
}

// registries has the logins to image registries by canonical host name. The passwords are
// encrypted in the log and in snapshots.
var registries = memdb.NewTable("registries", func(r *model.Registry) []byte { return memdb.Key(r.Host) })

// SetRegistry creates or replaces the login to a registry.
type SetRegistry struct {
	Host     string             `cbor:"1,keyasint"`
	Username string             `cbor:"2,keyasint"`
	Password model.SealedSecret `cbor:"3,keyasint"`
}

func (c *SetRegistry) apply(t *entryTx) error {
	host, err := oci.ParseRegistry(c.Host)
	if err != nil {
		return model.InvalidField("host", "%v", err)
	}
	n := &model.Registry{Host: host, Username: c.Username, Password: c.Password,
		CreatedAt: t.at, UpdatedAt: t.at, ModifyIndex: t.index}
	if err := n.Validate(); err != nil {
		return err
	}
	if len(c.Password.Ciphertext) == 0 {
		return model.InvalidField("password", "is required")
	}
	if old := registries.Get(t, "id", n.Host); old != nil {
		n.CreatedAt = old.CreatedAt
	}
	registries.Put(t, n)
	t.result.Object = n.Host
	t.addEvent(model.Event{Type: "registry.set", Object: n.Host, Message: "login to registry " + n.Host + " set, as " + n.Username})
	return nil
}

// RemoveRegistry deletes the login to a registry.
type RemoveRegistry struct {
	Host string `cbor:"1,keyasint"`
}

func (c *RemoveRegistry) apply(t *entryTx) error {
	old := t.view().Registry(c.Host)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no login to registry %.80q", c.Host)
	}
	registries.Delete(t, old)
	t.result.Object = old.Host
	t.addEvent(model.Event{Type: "registry.removed", Object: old.Host, Message: "login to registry " + old.Host + " removed"})
	return nil
}

// Registry returns the login to a registry, by any name of its host; nil when there is none.
func (v View) Registry(host string) *model.Registry {
	name, err := oci.ParseRegistry(host)
	if err != nil {
		return nil
	}
	return registries.Get(v.txn, "id", name)
}

// Registries returns all logins by host.
func (v View) Registries() iter.Seq[*model.Registry] { return registries.Scan(v.txn, "id") }

// authorizedKeys has a row for each user with SSH keys in a workspace.
var authorizedKeys = memdb.NewTable("authorized_keys", func(a *model.AuthorizedKeys) []byte {
	return memdb.Key(a.Workspace, a.User)
})

// AddAuthorizedKey stores an SSH key of the caller. The key permits SSH logins to the caller's instances in the
// workspace, also to running instances, within the bounds of the caller. If the same public key is stored with an
// earlier expiry, the new key replaces it. The caller's expired keys are deleted.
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
		return model.Errorf(model.CodeConflict, "workspace %s is archived: SSH keys can't be added in it any more", w.Slug)
	}
	n := model.SSHKey{ID: c.ID, Name: c.Name, PublicKey: c.PublicKey, CreatedAt: t.at}
	if err := cmp.Or(n.Validate(), t.keys.confine("the SSH key", &n.Bounds)); err != nil {
		return err
	}
	all := model.AuthorizedKeys{Workspace: w.ID, User: t.env.Principal}
	if old := authorizedKeys.Get(t, "id", w.ID, t.env.Principal); old != nil {
		all.Keys = slices.DeleteFunc(slices.Clone(old.Keys), func(k model.SSHKey) bool {
			return k.HasExpired(t.at) || k.PublicKey == n.PublicKey && n.Outlasts(&k.Bounds)
		})
	}
	for _, old := range all.Keys {
		switch {
		case old.Name == n.Name:
			return model.Errorf(model.CodeExists, "you have an SSH key %q in workspace %s: choose another name, or delete the key first", n.Name, w.Slug)
		case old.PublicKey == n.PublicKey:
			return model.Errorf(model.CodeExists, "this SSH key is stored in workspace %s, with the name %q", w.Slug, old.Name)
		}
	}
	if len(all.Keys) >= model.MaxSSHKeys {
		return model.Errorf(model.CodeConflict, "you have %d SSH keys in workspace %s, the most that are stored: delete one first", len(all.Keys), w.Slug)
	}
	if err := checkNewID("SSH key", c.ID, findSSHKey(&all, c.ID)); err != nil {
		return err
	}
	all.Keys = append(all.Keys, n)
	authorizedKeys.Put(t, &all)
	t.result.Object = n.ID
	return nil
}

// RemoveAuthorizedKey deletes an SSH key of the caller.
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
		return model.Errorf(model.CodeNotFound, "you have no SSH key %.40q in workspace %s: berth ssh-key ls shows them", c.ID, w.Slug)
	}
	t.result.Object = c.ID
	t.keys.removeSSHKeysOf(old, func(k model.SSHKey) bool { return k.ID == c.ID })
	return nil
}

// removeSSHKeysOf deletes some SSH keys of a user, and returns their number.
func (t keyRules) removeSSHKeysOf(old *model.AuthorizedKeys, isRemoved func(model.SSHKey) bool) int {
	if !slices.ContainsFunc(old.Keys, isRemoved) {
		return 0
	}
	n := *old
	if n.Keys = slices.DeleteFunc(slices.Clone(old.Keys), isRemoved); len(n.Keys) == 0 {
		authorizedKeys.Delete(t, old)
	} else {
		authorizedKeys.Put(t, &n)
	}
	return len(old.Keys) - len(n.Keys)
}

// removeSSHKeys deletes each stored SSH key for which isIssued(key.IssuedWith) is true, and returns the number of
// deleted keys.
func (t keyRules) removeSSHKeys(isIssued func(with []string) bool) (count int) {
	for a := range authorizedKeys.Scan(t, "id") {
		count += t.removeSSHKeysOf(a, func(k model.SSHKey) bool { return isIssued(k.IssuedWith) })
	}
	return count
}

// confineSSHKeys gives the bounds of the caller to the public keys in the environment of a new instance.
func (t instanceRules) confineSSHKeys(inst *model.Instance) error {
	if publicKeys, _ := inst.Spec.SplitSSHKeys(); len(publicKeys) == 0 {
		return nil
	}
	return t.keys.confine("the SSH key of the instance", &inst.SSHKeyBounds)
}

// expireSSHKeys makes the public keys of instances expire now if one of the issuers has created the instance. The result
// is the number of changed instances.
func (t instanceRules) expireSSHKeys(issuers []*model.Key) (count int) {
	for _, k := range issuers {
		for inst := range instances.Scan(t, "issuer", k.ID) {
			if !inst.SSHKeyBounds.HasExpired(t.at) {
				n := *inst
				n.SSHKeyBounds.ExpiresAt = t.at
				t.put(&n)
				count++
			}
		}
	}
	return count
}

func findSSHKey(in *model.AuthorizedKeys, id string) *model.SSHKey {
	if i := slices.IndexFunc(in.Keys, func(k model.SSHKey) bool { return k.ID == id }); i >= 0 {
		return &in.Keys[i]
	}
	return nil
}

// restoreSSHKeys replaces the SSH keys of a snapshot by the keys of the state before the restore: a key that was
// deleted after the snapshot must not permit a login again. The same applies to the public key of an instance whose
// issuing API key was revoked. If the snapshot is of another cluster, the keys of the snapshot stay.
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
	for inst := range instances.Scan(t, "issuer") {
		n := *inst
		if current := present.Instance(inst.ID); current != nil {
			n.SSHKeyBounds = current.SSHKeyBounds
		} else if k := present.Key(inst.SSHKeyBounds.IssuedWith[0]); k == nil || !k.RevokedAt.IsZero() {
			n.SSHKeyBounds.ExpiresAt = t.at
		}
		if !n.SSHKeyBounds.ExpiresAt.Equal(inst.SSHKeyBounds.ExpiresAt) {
			t.instances.put(&n)
		}
	}
}

// UsersOfSSHKey returns the rows that contain a public key: the users who have stored the key, with the workspaces.
func (v View) UsersOfSSHKey(publicKey string) iter.Seq[*model.AuthorizedKeys] {
	return memdb.Filter(authorizedKeys.Scan(v.txn, "id"), func(a *model.AuthorizedKeys) bool { return a.Find(publicKey) != nil })
}

// AuthorizedKeys returns the SSH keys of a user in a workspace; nil when there are none.
func (v View) AuthorizedKeys(workspaceID, user string) *model.AuthorizedKeys {
	return authorizedKeys.Get(v.txn, "id", workspaceID, user)
}
