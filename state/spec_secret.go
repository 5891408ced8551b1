package state

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// secrets holds the secrets of users and workspaces. A secret with an empty Owner is "shared": it belongs to the whole
// workspace. The values are encrypted in the Raft log and in snapshots.
var secrets = memdb.NewTable("secrets", func(s *model.NamedSecret) []byte {
	return memdb.Key(s.Workspace, s.Owner, s.Name)
})

// SetSecret creates or replaces a secret. Containers get the new value the next time they start.
type SetSecret struct {
	Name      string             `cbor:"1,keyasint"`
	Workspace string             `cbor:"2,keyasint"`
	Value     model.SealedSecret `cbor:"3,keyasint"`
	// Shared makes the secret available to every instance in the workspace, not just the caller's.
	Shared bool `cbor:"4,keyasint,omitempty"`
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

		// Remember the last few values of a user's own secret. An old value may still be valid and may still appear in
		// files, so berth's scans for secrets must keep looking for it.
		personal := owner != ""
		if personal {
			kept := min(len(old.Earlier), model.MaxEarlierValues-1)
			s.Earlier = append([]model.SealedSecret{old.Value}, old.Earlier[:kept]...)
		}
	}

	secrets.Put(t, s)
	t.addSecretEvent(s, "set")
	return nil
}

// RemoveSecret deletes a secret. Instances that need it can no longer start.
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
		holder := cmp.Or(owner, "workspace "+w.Slug)
		return model.Errorf(model.CodeNotFound, "secret %.40q not found for %s", c.Name, holder).
			Advise("To list secrets: `berth secret ls`")
	}

	secrets.Delete(t, old)
	t.addSecretEvent(old, "removed")
	t.result.Notice = t.instances.describeMissingSecret(old)
	return nil
}

// describeMissingSecret returns a notice that names the instances that can't start again now that a secret is
// deleted, or "" if there are none. A stopped instance isn't listed, because whoever starts it sees the error.
func (t instanceRules) describeMissingSecret(deleted *model.NamedSecret) string {
	shared := deleted.Owner == ""
	isDeleted := func(r model.SecretRef) bool { return r.Name == deleted.Name }

	var names []string
	for inst := range memdb.ScanMentioning(instances, t, []string{deleted.Name}, "workspace", deleted.Workspace) {
		usesSecret := (shared || inst.Owner == deleted.Owner) && slices.ContainsFunc(inst.Spec.Secrets, isDeleted)
		if !usesSecret || inst.IsPart() || !t.runsUnattended(inst) {
			continue
		}
		if _, err := t.view().Secret(inst, deleted.Name); err == nil {
			continue // the owner or the workspace has another secret with this name
		}

		name := inst.Name
		if inst.Owner != t.env.Principal {
			name = model.OwnedRef(inst.Owner, name)
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return ""
	}

	command := "berth secret set " + deleted.Name
	if shared {
		command += " --shared"
	}
	slices.Sort(names)
	return fmt.Sprintf("%s can't start again without %s: %s. To set it again: %s",
		words.Count(len(names), "instance"), deleted.Name, listUpTo(maxNamedInNotice, names, len(names)), command)
}

// requireSecretOwner checks that the caller can change secrets in a workspace, and returns the owner to store them
// under. The owner is the caller, or the empty string for shared secrets. Only workspace admins can change shared
// secrets.
func (t *entryTx) requireSecretOwner(workspaceID string, shared bool) (w *model.Workspace, owner string, err error) {
	if shared {
		w, err = t.requireWorkspaceAdmin(workspaceID)
		return w, "", err
	}
	w, err = t.requireMember(workspaceID)
	return w, t.env.Principal, err
}

// addSecretEvent sets the command's result, and adds an event if s is a shared secret. A user's own secrets get no
// event, because even their names are private. verb is "set" or "removed".
func (t *entryTx) addSecretEvent(s *model.NamedSecret, verb string) {
	t.result.Object = s.Name
	shared := s.Owner == ""
	if shared {
		t.addEvent(model.Event{
			Type:      "secret." + verb,
			Object:    s.Name,
			Workspace: s.Workspace,
			Message:   "workspace secret " + s.Name + " " + verb + " by " + t.env.Principal,
		})
	}
}

// checkSecrets returns an error if inst needs a secret that doesn't exist.
func (t instanceRules) checkSecrets(inst *model.Instance) error {
	for _, r := range inst.Spec.Secrets {
		if _, err := t.view().Secret(inst, r.Name); err != nil {
			return err
		}
	}
	return nil
}

// Secret returns the named secret for inst: its owner's if there is one, and otherwise the workspace's shared one.
// An instance never gets another user's secret, no matter who created or started it.
func (v View) Secret(inst *model.Instance, name string) (*model.NamedSecret, error) {
	if own := secrets.Get(v.txn, "id", inst.Workspace, inst.Owner, name); own != nil {
		return own, nil
	}
	if shared := secrets.Get(v.txn, "id", inst.Workspace, "", name); shared != nil {
		return shared, nil
	}

	owner := cmp.Or(inst.Owner, "its owner")
	return nil, model.Errorf(model.CodeConflict,
		"%s needs secret %s, which isn't set for %s or the workspace", inst.KindAndName(), name, owner).
		Advise("To create it: `berth secret set %s`", name)
}

// sharedSecretsOf returns the names of the secrets that a run would take from its workspace rather than its owner.
func sharedSecretsOf(in memdb.Reader, run *model.Run) (names []string) {
	for _, r := range run.Spec.Secrets {
		inst := instances.Get(in, "id", run.Instance)
		if secrets.Get(in, "id", inst.Workspace, inst.Owner, r.Name) == nil {
			names = append(names, r.Name)
		}
	}
	return names
}

// SecretForRun is like Secret, but a run that was placed with the workspace's secret keeps using it. That way,
// SecretsOfRun can tell whether one of the owner's values may be in the run's log.
func (v View) SecretForRun(inst *model.Instance, run *model.Run, name string) (*model.NamedSecret, error) {
	shared := secrets.Get(v.txn, "id", inst.Workspace, "", name)
	if shared != nil && slices.Contains(run.SharedSecrets, name) {
		return shared, nil
	}
	return v.Secret(inst, name)
}

// Secrets returns a workspace's shared secrets followed by the user's own, each sorted by name.
func (v View) Secrets(workspaceID, user string) iter.Seq[*model.NamedSecret] {
	visible := func(s *model.NamedSecret) bool { return s.Owner == "" || s.Owner == user }
	return memdb.Filter(secrets.Scan(v.txn, "id", workspaceID), visible)
}

// SecretsOfRun returns the secrets that a run was given, each under a unique key, so that they can be redacted from
// its log. It fails if one of the owner's secrets was changed or deleted after the run was placed, because the value
// that the run saw is then unknown. A change to a shared secret doesn't matter, since every member can use those.
func (v View) SecretsOfRun(inst *model.Instance, run *model.Run) (map[string]model.SealedSecret, error) {
	given := map[string]model.SealedSecret{}
	maps.Copy(given, inst.Secrets)
	for _, r := range run.Spec.Secrets {
		s, err := v.SecretForRun(inst, run, r.Name)
		if err != nil || !isAsPlaced(s, run) {
			return nil, model.Errorf(model.CodeDenied,
				"can't redact this log: a secret was changed or deleted after the run started").
				Advise("Only %s and workspace owners and admins can read it", inst.Owner)
		}
		given[r.Key()] = s.Value
	}
	return given, nil
}

// isAsPlaced reports whether s is still the secret that run was placed with. A shared secret can have a new value.
func isAsPlaced(s *model.NamedSecret, run *model.Run) bool {
	if s.Owner == "" {
		return slices.Contains(run.SharedSecrets, s.Name) // otherwise, it replaces a deleted secret of the owner
	}
	return s.ModifyIndex <= run.Epoch.Index
}
