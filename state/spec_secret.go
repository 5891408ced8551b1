package state

import (
	"cmp"
	"iter"
	"maps"

	"berth/model"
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
		return model.Errorf(model.CodeConflict, "can't set secret: workspace %s is archived", w.Slug)
	}

	s := &model.NamedSecret{
		Workspace:   w.ID,
		Owner:       owner,
		Name:        c.Name,
		Value:       c.Value,
		CreatedAt:   t.at,
		UpdatedAt:   t.at,
		ModifyIndex: t.index,
	}

	if err := s.Validate(); err != nil {
		return err
	}

	if old := secrets.Get(t, "id", w.ID, owner, c.Name); old != nil {
		s.CreatedAt = old.CreatedAt
		if owner != "" {
			s.Earlier = append([]model.SealedSecret{old.Value}, old.Earlier[:min(len(old.Earlier), model.MaxEarlierValues-1)]...)
		}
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
		return model.Errorf(model.CodeNotFound, "secret %.40q not found for %s", c.Name, cmp.Or(owner, "workspace "+w.Slug)).
			Advise("To list secrets: `berth secret ls`")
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
		t.addEvent(model.Event{
			Type:      "secret." + what,
			Object:    s.Name,
			Workspace: s.Workspace,
			Message:   "workspace secret " + s.Name + " " + what + " by " + t.env.Principal,
		})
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
	return nil, model.Errorf(model.CodeConflict,
		"instance %s needs secret %s, which isn't set for %s or the workspace", inst.Name, name, cmp.Or(inst.Owner, "its owner")).
		Advise("To create it: `berth secret set %s`", name)
}

// Secrets returns the shared secrets of a workspace, then those of a user, each in order of name.
func (v View) Secrets(workspaceID, user string) iter.Seq[*model.NamedSecret] {
	return memdb.Filter(secrets.Scan(v.txn, "id", workspaceID), func(s *model.NamedSecret) bool { return s.Owner == "" || s.Owner == user })
}

// SecretsOfRun returns the secrets that a run of an instance has got, by names that are unique. It fails if a secret of the
// owner was changed or deleted since the run's placement, because the run's value is unknown then. All members can use
// the secrets of the workspace, so their old values needn't be known.
func (v View) SecretsOfRun(inst *model.Instance, run *model.Run) (map[string]model.SealedSecret, error) {
	all := map[string]model.SealedSecret{}
	maps.Copy(all, inst.Secrets)
	for _, r := range run.Spec.Secrets {
		s, err := v.Secret(inst, r.Name)
		if err != nil || s.Owner != "" && s.ModifyIndex > run.Epoch.Index {
			return nil, model.Errorf(model.CodeDenied, "can't redact this log: a secret was changed or deleted after the run started").
				Advise("Only %s and workspace owners and admins can read it", inst.Owner)
		}
		all[r.Key()] = s.Value
	}
	return all, nil
}
