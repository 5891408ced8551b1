package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// IdentityProvider is the principal of the commands that berthd sends on the word of the identity provider.
const IdentityProvider = "identity provider"

// TopicProviderRoles changes when the identity provider changes a user's role.
const TopicProviderRoles Topic = "provider_roles"

// providerRole is the latest change that the identity provider made to a user's role in a workspace or the cluster.
// Tokens and sessions aren't stored, so this row is what keeps the older ones from bringing back the earlier role.
type providerRole struct {
	User      string     `cbor:"1,keyasint"`
	Workspace string     `cbor:"2,keyasint,omitempty"` // empty for the cluster
	Role      model.Role `cbor:"3,keyasint"`
	ClaimedAt time.Time  `cbor:"4,keyasint,omitzero"`
	// IsDemotion is true if the user had more rights before.
	IsDemotion bool `cbor:"5,keyasint,omitempty"`
}

// SinceVersion implements gate.Versioned.
func (*providerRole) SinceVersion() uint64 { return 2 }

var providerRoles = memdb.NewTable(TopicProviderRoles, func(r *providerRole) []byte {
	return memdb.Key(r.User, r.Workspace)
})

// SetProviderRole gives a user the role that the identity provider claims, unless the provider has said otherwise
// since. Unlike SetMember, it also demotes a workspace's last owner, whose keys would otherwise keep the role.
type SetProviderRole struct {
	User string `cbor:"1,keyasint"`
	// Workspace is empty for the user's role in the cluster, which is RoleClusterAdmin or RoleMember.
	Workspace string     `cbor:"2,keyasint,omitempty"`
	Role      model.Role `cbor:"3,keyasint"`
	// ClaimedAt is when the provider made the claim, or zero if it didn't say.
	ClaimedAt time.Time `cbor:"4,keyasint,omitzero"`
	// OnlyDemotes keeps the command from adding a member.
	OnlyDemotes bool `cbor:"5,keyasint,omitempty"`
}

// SinceVersion implements gate.Versioned.
func (*SetProviderRole) SinceVersion() uint64 { return 2 }

// HasEffect reports whether the command would change the user's role. Every request with a token claims a role, so
// check this before proposing the command.
func (c *SetProviderRole) HasEffect(v View) bool {
	latest := providerRoles.Get(v, "id", c.User, c.Workspace)
	if latest != nil && c.isOlderThan(latest) {
		return false
	}

	if c.Workspace == "" {
		if latest != nil {
			return latest.Role != c.Role
		}
		// A user without a row can still have admin keys, from before the cluster recorded its admins.
		return c.Role == model.RoleClusterAdmin || len(adminKeysOf(v, c.User)) > 0
	}

	m := v.Member(c.Workspace, c.User)
	if c.OnlyDemotes {
		return m != nil && m.Role.IsManager()
	}
	return m == nil || m.Role != c.Role || !m.IsConfirmed
}

// isOlderThan reports whether the claim was made before the latest change. Tokens give their time in whole seconds, so
// a demotion wins over a claim from the same second.
func (c *SetProviderRole) isOlderThan(latest *providerRole) bool {
	if c.ClaimedAt.IsZero() {
		return false
	}
	if latest.IsDemotion && hasMoreRights(c.Role, latest.Role) {
		return !c.ClaimedAt.After(latest.ClaimedAt)
	}
	return c.ClaimedAt.Before(latest.ClaimedAt.Truncate(time.Second))
}

func hasMoreRights(a, b model.Role) bool {
	leastRightsFirst := []model.Role{model.RoleMember, model.RoleAdmin, model.RoleOwner, model.RoleClusterAdmin}
	return slices.Index(leastRightsFirst, a) > slices.Index(leastRightsFirst, b)
}

func (c *SetProviderRole) apply(t *entryTx) error {
	if t.env.Principal != IdentityProvider {
		return t.deniedError("only the identity provider can do this")
	}
	if err := model.ValidateUser(c.User); err != nil {
		return err
	}
	if err := t.checkUserName(c.User); err != nil {
		return err
	}

	t.result.Object = c.User
	if !c.HasEffect(t.view()) {
		return nil
	}

	change := &providerRole{User: c.User, Workspace: c.Workspace, Role: c.Role, ClaimedAt: c.ClaimedAt.UTC()}
	var err error
	if c.Workspace == "" {
		change.IsDemotion = c.Role != model.RoleClusterAdmin
		err = c.setClusterRole(t)
	} else {
		change.IsDemotion = hasMoreRights(orZero(members.Get(t, "id", c.Workspace, c.User)).Role, c.Role)
		err = c.setWorkspaceRole(t)
	}
	if err != nil {
		return err
	}

	providerRoles.Put(t, change)
	return nil
}

// setWorkspaceRole changes the membership, which is where keys and sessions get their role from.
func (c *SetProviderRole) setWorkspaceRole(t *entryTx) error {
	w, err := t.requireWorkspaceAdmin(c.Workspace)
	if err != nil {
		return err
	}

	m := t.workspaces.copyMember(w, c.User)
	if c.Role == model.RoleOwner || !t.workspaces.isLastOwner(w, m.Role) {
		change := &SetMember{Workspace: w.ID, User: c.User, Role: c.Role, New: m.Role == ""}
		return change.apply(t)
	}

	m.Role = c.Role
	m.IsConfirmed = true
	if err := m.Validate(); err != nil {
		return err
	}

	t.workspaces.putMember(&m)
	t.addEvent(model.Event{
		Type:      "member.changed",
		Object:    c.User,
		Workspace: w.ID,
		Message: c.User + "'s role in workspace " + w.Slug + " changed from owner to " + string(c.Role) +
			". The workspace no longer has an owner",
	})
	return nil
}

// setClusterRole revokes what a former cluster admin could still use those rights through. Sessions and tokens end
// because of the providerRole row (see View.ProviderRole).
func (c *SetProviderRole) setClusterRole(t *entryTx) error {
	if c.Role == model.RoleClusterAdmin {
		if !isNameInUse(t, c.User) {
			knownCallers.Put(t, &knownCaller{Name: c.User})
		}
		return nil
	}
	if c.Role != model.RoleMember {
		return model.InvalidField("role", "must be cluster_admin or member (got %.40q)", c.Role)
	}

	t.addEvent(model.Event{
		Type:    "user.demoted",
		Object:  c.User,
		Message: c.User + " is no longer a cluster admin at the identity provider",
	})
	for _, k := range adminKeysOf(t.view(), c.User) {
		t.keys.revoke(k)
	}
	t.nodes.revokeTokens(func(j *model.JoinToken) bool { return slices.Contains(j.IssuedBy, c.User) })
	t.removeTargets(func(n *model.NotificationTarget) bool { return n.IsAdmin && n.User == c.User })
	return nil
}

// adminKeysOf returns the valid API keys whose rights rest on the identity provider's word that user is a cluster
// admin. That includes the keys that the user issued for others, because the user has seen their secrets. It doesn't
// include a key that someone else issued for a user whom the provider has never called an admin.
func adminKeysOf(v View, user string) (found []*model.Key) {
	wasAdmin := v.ProviderRole(user, "") == model.RoleClusterAdmin
	for k := range keys.Scan(v, "id") {
		needsAdmin := k.Kind == model.KeyAdmin || k.ActsAsMember
		if !needsAdmin || k.Status(v.At()) != "valid" {
			continue
		}

		issuedByUser := len(k.IssuedBy) > 0 && k.IssuedBy[0] == user
		knownToUser := k.User == user || slices.Contains(k.IssuedBy, user)
		if issuedByUser || wasAdmin && knownToUser {
			found = append(found, k)
		}
	}
	return found
}

// ProviderRole returns the role that the identity provider last gave a user in a workspace, or in the cluster if
// workspaceID is empty. It returns "" if the provider has never changed that role.
func (v View) ProviderRole(user, workspaceID string) model.Role {
	if r := providerRoles.Get(v, "id", user, workspaceID); r != nil {
		return r.Role
	}
	return ""
}
