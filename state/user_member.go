package state

import (
	"fmt"
	"iter"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// members has a row for each user who has a role in a workspace, or is blocked there. A row without a role means that
// the user isn't a member.
//
// A membership is "confirmed" if a cluster admin or the identity provider set it. Only then does the scheduler give the
// member a fair share of their own. A membership is "unsolicited" if a workspace admin added the user and the user
// hasn't accepted yet.
var members = &memdb.Table[model.Member]{
	Name: "members",
	Indexes: []memdb.Index[model.Member]{
		{Name: "id", Key: func(m *model.Member) []byte { return memdb.Key(m.Workspace, m.User) }},
		{Name: "user", Key: func(m *model.Member) []byte { return memdb.Key(m.User, m.Workspace) }},
	},
}

// SetMember adds a user to a workspace or changes a member's role. When a cluster admin calls it, it also confirms the
// membership (see model.Member.IsConfirmed), even if the role doesn't change.
type SetMember struct {
	Workspace string     `cbor:"1,keyasint"`
	User      string     `cbor:"2,keyasint"`
	Role      model.Role `cbor:"3,keyasint"`
	// New must be set to add a user who isn't a member yet. Otherwise the user must already be a member, so that a
	// typo in the name can't add someone.
	New bool `cbor:"4,keyasint,omitempty"`
	// NewLogin is set if the caller is about to create an API key for the user.
	NewLogin bool `cbor:"5,keyasint,omitempty"`
}

func (c *SetMember) apply(t *entryTx) error {
	w, err := t.requireWorkspaceAdmin(c.Workspace)
	if err != nil {
		return err
	}

	m := t.workspaces.copyMember(w, c.User)
	oldRole := m.Role
	m.Role = c.Role
	if err := m.Validate(); err != nil {
		return err
	}

	wasMember := oldRole != ""
	switch {
	case c.New && wasMember:
		return model.Errorf(model.CodeExists, "%s is already in workspace %s (role: %s)", c.User, w.Slug, oldRole).
			Advise("To change the role: `berth member set %s --role ROLE`", model.ShellWord(c.User))
	case !c.New && !wasMember:
		return notMemberError(w, c.User)
	}

	if err := t.workspaces.checkRoleChange(w, c.User, oldRole, c.Role); err != nil {
		return err
	}
	if c.New {
		if err := t.workspaces.checkNewMember(w, c.User, c.NewLogin); err != nil {
			return err
		}
	}

	t.result.Object = c.User
	if !m.IsConfirmed && t.env.isClusterAdmin() {
		m.IsConfirmed = true
		m.IsUnsolicited = false
		// Store a copy now, because the function returns early below if the role is unchanged.
		t.workspaces.putMember(new(m))
	}

	if oldRole == c.Role {
		return nil
	}

	e := model.Event{
		Type:      "member.changed",
		Object:    c.User,
		Workspace: w.ID,
		Message: c.User + "'s role in workspace " + w.Slug +
			" changed from " + string(oldRole) + " to " + string(c.Role),
	}
	if c.New {
		m.CreatedAt = t.at
		m.IsUnsolicited = !m.IsConfirmed
		e.Type = "member.added"
		e.Message = c.User + " added to workspace " + w.Slug + " as " + string(c.Role)
	}

	t.workspaces.putMember(&m)
	t.addEvent(e)
	return nil
}

// acceptMembership is called when the caller creates work in w. If the caller's membership is unsolicited and they have
// no home workspace yet (see HomeWorkspaces), creating work counts as accepting, and w becomes their home workspace.
// Work created with a workspace-scoped key doesn't count, because the workspace's admins can issue such keys.
func (t workspaceRules) acceptMembership(w *model.Workspace) {
	m := t.copyMember(w, t.env.Principal)
	usesScopedKey := t.env.Workspace != ""
	if m.IsUnsolicited && !usesScopedKey && len(t.view().HomeWorkspaces(m.User)) == 0 {
		m.IsUnsolicited = false
		t.putMember(&m)
	}
}

// HomeWorkspaces returns the unarchived workspaces that a user created, accepted, or was added to by a cluster admin.
func (v View) HomeWorkspaces(user string) (homes []*model.Workspace) {
	for m := range members.Scan(v, "user", user) {
		w := v.Workspace(m.Workspace)
		if m.Role != "" && !m.IsUnsolicited && !w.IsArchived() {
			homes = append(homes, w)
		}
	}
	return homes
}

// copyMember returns a copy of a user's row in w, or a new row if there is none. A row without a role means that the
// user isn't a member, though they may be blocked.
func (t workspaceRules) copyMember(w *model.Workspace, user string) model.Member {
	if m := members.Get(t, "id", w.ID, user); m != nil {
		return *m
	}
	return model.Member{Workspace: w.ID, User: user, CreatedAt: t.at}
}

// putMember stores m, or deletes it if the user is neither a member nor blocked.
func (t workspaceRules) putMember(m *model.Member) {
	m.UpdatedAt = t.at
	if m.Role == "" && !m.Blocked {
		members.Delete(t, m)
		return
	}

	if m.Color == 0 { // not assigned yet
		m.Color = chartColorFor(t, m.User)
	}
	if m.Role != "" {
		t.registerUser(m.User)
	}
	members.Put(t, m)
}

// chartColorFor returns the color that represents a user in charts: the one that they already have in another
// workspace, or else the least used one.
func chartColorFor(in memdb.Reader, user string) int {
	for m := range members.Scan(in, "user", user) {
		if m.Color != 0 {
			return m.Color
		}
	}

	// Count the users of each color, but stop after maxCounted users. In a cluster that large, every color is used many
	// times anyway.
	const maxCounted = 500
	var uses [1 + model.NumColors]int // colors start at 1
	counted := 0
	lastUser := ""
	for m := range members.Scan(in, "user") {
		if m.User == lastUser { // the rows are sorted by user, so this counts each user once
			continue
		}
		counted++
		if counted > maxCounted {
			break
		}
		lastUser = m.User
		uses[m.Color]++
	}

	fewest := slices.Min(uses[1:])
	return 1 + slices.Index(uses[1:], fewest)
}

func notMemberError(w *model.Workspace, user string) error {
	return model.Errorf(model.CodeNotFound, "%.40q isn't a member of workspace %s", user, w.Slug).
		Advise("To list members: `berth member ls`")
}

// checkRoleChange checks that the caller can change a user's role from oldRole to newRole. An empty role means that
// the user isn't a member.
func (t workspaceRules) checkRoleChange(w *model.Workspace, user string, oldRole, newRole model.Role) error {
	if user == t.env.Principal && oldRole != "" {
		return t.deniedError("only another owner or a cluster admin can change your membership")
	}

	callerRole := roleOf(t, t.env.Caller, w.ID)
	canChangeManagers := callerRole == model.RoleClusterAdmin || callerRole == model.RoleOwner
	if (oldRole.IsManager() || newRole.IsManager()) && !canChangeManagers {
		return t.deniedError("only workspace owners can grant or revoke the owner and admin roles")
	}
	if newRole.IsManager() && isServiceUser(t, user) {
		return model.InvalidField("role", "must be \"member\" because %s is a service account", user)
	}
	if newRole != model.RoleOwner && t.isLastOwner(w, oldRole) {
		return model.Errorf(model.CodeConflict, "%s is the last owner of workspace %s", user, w.Slug).
			Advise("Add another owner first")
	}
	return nil
}

// isLastOwner reports whether a member with the given role is the only owner of w.
func (t workspaceRules) isLastOwner(w *model.Workspace, role model.Role) bool {
	if role != model.RoleOwner {
		return false
	}
	isOwner := func(m *model.Member) bool { return m.Role == model.RoleOwner }
	return memdb.Count(members.Scan(t, "id", w.ID), isOwner) == 1
}

// Members returns a workspace's members, sorted by name. It also returns rows without a role, which record that a
// nonmember is blocked.
func (v View) Members(workspaceID string) iter.Seq[*model.Member] {
	return members.Scan(v.txn, "id", workspaceID)
}

// Memberships returns a user's memberships, sorted by workspace ID. If user is empty, it returns everyone's
// memberships, sorted by user name.
func (v View) Memberships(user string) iter.Seq[*model.Member] {
	if user == "" {
		return members.Scan(v.txn, "user")
	}
	return members.Scan(v.txn, "user", user)
}

// BlockUser blocks a user from starting runs in a workspace, or unblocks them.
type BlockUser struct {
	Workspace string `cbor:"1,keyasint"`
	User      string `cbor:"2,keyasint"`
	Blocked   bool   `cbor:"3,keyasint,omitempty"`
}

func (c *BlockUser) apply(t *entryTx) error {
	w, err := t.requireWorkspaceAdmin(c.Workspace)
	if err != nil {
		return err
	}
	if err := model.ValidateUser(c.User); err != nil {
		return err
	}

	// Blocking a misspelled name would leave the real user free to start runs.
	if members.Get(t, "id", w.ID, c.User) == nil {
		if err := t.checkUserNameIn(w, c.User); err != nil {
			return err
		}
	}

	m := t.workspaces.copyMember(w, c.User)
	if err := t.workspaces.checkBlock(&m); err != nil {
		return err
	}

	m.Blocked = c.Blocked
	t.workspaces.putMember(&m)
	t.result.Object = c.User

	e := model.Event{
		Type:      "member.unblocked",
		Object:    c.User,
		Workspace: w.ID,
		Message:   "user " + c.User + " unblocked",
	}
	if c.Blocked {
		e.Type = "member.blocked"
		e.Message = "user " + c.User + " blocked from starting runs; active runs aren't affected"
	}
	t.addEvent(e)
	return nil
}

// checkBlock checks that the caller can block or unblock m. Workspace admins can block members, owners can also block
// admins, and only cluster admins can block owners.
func (t workspaceRules) checkBlock(m *model.Member) (err error) {
	switch m.Role {
	case model.RoleOwner:
		// With no roles listed, only a cluster admin passes.
		_, err = t.requireRole(m.Workspace, "only cluster admins can block or unblock an owner")
	case model.RoleAdmin:
		_, err = t.requireRole(m.Workspace, "only workspace owners can block or unblock an admin", model.RoleOwner)
	}
	return err
}

// workspacesOf returns the slugs of the workspaces in which a user has a role.
func (t *entryTx) workspacesOf(user string) (slugs []string) {
	for m := range members.Scan(t, "user", user) {
		w := t.workspace(m.Workspace)
		if m.Role != "" && w.DeletedAt.IsZero() {
			slugs = append(slugs, w.Slug)
		}
	}
	return slugs
}

// checkNewMember checks that the caller can add user to w. Only cluster admins can introduce a new name to the cluster.
//
// newLogin is true if the caller is about to create an API key for the user. A cluster admin then can't add an existing
// user, because someone who needs a new login probably isn't the person who already has that name.
func (t workspaceRules) checkNewMember(w *model.Workspace, user string, newLogin bool) error {
	if isServiceUser(t, user) {
		return nil
	}

	if err := t.checkUserName(user); err != nil {
		return err
	}

	exists := userExists(t, user)
	name := model.ShellWord(user)
	if !t.env.isClusterAdmin() {
		if !exists {
			return model.Errorf(model.CodeNotFound, "user %q not found", user).
				Advise("Only cluster admins can create users. Ask one to add %s to workspace %s", name, w.Slug)
		}
		return nil
	}
	if !exists {
		return nil
	}

	// A cluster admin may have meant to create a user, without knowing that the name is taken.
	if newLogin {
		return model.Errorf(model.CodeConflict, "user %s already exists", user).
			Advise("If this is the same person, add them without a new key. Otherwise, choose another name")
	}
	t.result.Notice = fmt.Sprintf("user %s already exists. If you meant someone else, choose another name", user)
	return nil
}

// Member returns a user's row in a workspace, or nil if there is none.
func (v View) Member(workspaceID, user string) *model.Member {
	return members.Get(v.txn, "id", workspaceID, user)
}
