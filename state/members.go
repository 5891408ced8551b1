package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The server that authenticated the caller writes the caller's role into the log entry (Envelope). The functions below
// decide what the caller may do, when the entry is applied.

// isClusterAdmin reports whether the caller is a cluster admin, or one of the cluster's own servers.
func (c *Caller) isClusterAdmin() bool {
	return c.Role == model.RoleClusterAdmin || c.Role == model.RoleSystem
}

func (t *entryTx) requireSystem() error {
	if t.env.Role != model.RoleSystem {
		return t.deniedError("only the cluster's own servers may do this")
	}
	return nil
}

func (t *entryTx) requireAdmin() error {
	if !t.env.isClusterAdmin() {
		return t.deniedError("only a cluster admin may do this")
	}
	return nil
}

// roleOf returns the role of a caller in a workspace; empty: the caller isn't a member. Cluster
// admins and the cluster's own servers are RoleClusterAdmin in all workspaces. What counts is the
// membership, not the role in the envelope.
func roleOf(in memdb.Reader, by Caller, workspaceID string) model.Role {
	switch {
	case by.isClusterAdmin():
		return model.RoleClusterAdmin
	case !by.Role.IsMember() || by.Workspace != "" && by.Workspace != workspaceID:
		return ""
	}
	m := members.Get(in, "id", workspaceID, by.Principal)
	if m == nil {
		return ""
	}
	return m.Role // empty for a user who is only blocked
}

// checkOwner refuses callers who may not change an object or read its contents. Members have access to their own
// objects; owners and admins of the workspace have access to all objects. A user who isn't a member any more has no
// access, not even to the user's own objects. Commands and readers share this rule.
func checkOwner(in memdb.Reader, by Caller, x model.Owned) error {
	o := x.Ownership()
	role := roleOf(in, by, o.Workspace)
	if role.IsManager() || role != "" && o.Owner == by.Principal && !isOfFormerUser(in, x) {
		return nil
	}
	return model.Errorf(model.CodeDenied, "%s belongs to %s: only this user, and owners and admins of the workspace, may change it and read its contents; you are %s",
		o.Object, cmp.Or(o.Owner, "nobody"), by.Principal)
}

// isOfFormerUser reports whether an object is a run of a user who was removed since. A run keeps the name of its user
// for the ledger, and another person may have this name now.
func isOfFormerUser(in memdb.Reader, x model.Owned) bool {
	run, isRun := x.(*model.Run)
	return isRun && (run.IsUserRemoved ||
		run.Phase.IsTerminal() && WasRemovedSince(in, Caller{Principal: run.User, Workspace: run.Workspace}, run.Times.Created))
}

// RoleOf returns the role of a caller in a workspace; empty: the caller isn't a member. Cluster
// admins have the role RoleClusterAdmin in all workspaces.
func (v View) RoleOf(by Caller, workspaceID string) model.Role {
	return roleOf(v.txn, by, workspaceID)
}

// CheckOwner refuses callers who may not read the contents of an object. The same rule applies to
// changes of the object.
func (v View) CheckOwner(by Caller, x model.Owned) error { return checkOwner(v.txn, by, x) }

// requireMember returns a workspace in which the caller may create objects.
func (t *entryTx) requireMember(id string) (*model.Workspace, error) {
	if !t.isMemberOf(id) { // only members may learn that the workspace exists
		return nil, model.Errorf(model.CodeNotFound, "there is no workspace %q", id)
	}
	return t.workspace(id), nil
}

// isMemberOf reports whether a workspace exists, and the caller has a role there.
func (t *entryTx) isMemberOf(id string) bool {
	w := t.workspace(id)
	return w != nil && w.DeletedAt.IsZero() && roleOf(t, t.env.Caller, id) != ""
}

// requireWorkspaceAdmin returns a workspace if the caller may change its settings, not only the
// objects in the workspace.
func (t *entryTx) requireWorkspaceAdmin(id string) (*model.Workspace, error) {
	return t.requireRole(id, "only owners and admins of the workspace may do this", model.RoleOwner, model.RoleAdmin)
}

// requireWorkspaceOwner returns a workspace if the caller may archive or delete it.
func (t *entryTx) requireWorkspaceOwner(id string) (*model.Workspace, error) {
	return t.requireRole(id, "only owners of the workspace may archive or delete it", model.RoleOwner)
}

// requireRole returns a workspace if the caller is a cluster admin or has one of the roles there.
// why is the reason of a refusal.
func (t *entryTx) requireRole(id, why string, allowed ...model.Role) (*model.Workspace, error) {
	w, err := t.requireMember(id)
	if err != nil {
		return nil, err
	}
	if role := roleOf(t, t.env.Caller, id); role != model.RoleClusterAdmin && !slices.Contains(allowed, role) {
		return nil, model.Errorf(model.CodeDenied, "%s; you are %s (%s)", why, t.env.Principal, role)
	}
	return w, nil
}

// checkPriority refuses a priority above 0 unless a cluster admin asks for it: such runs go
// before the runs of all workspaces, and may preempt them.
func (t *entryTx) checkPriority(priority int) error {
	if priority > 0 && !t.env.isClusterAdmin() {
		return t.deniedError(fmt.Sprintf("only cluster admins may set a priority above 0 (here %d), because such runs go before those of all workspaces: ask a cluster admin, or leave the priority out", priority))
	}
	return nil
}

func (t *entryTx) deniedError(why string) error {
	return model.Errorf(model.CodeDenied, "%s; you are %s (%s)", why, t.env.Principal, t.env.Role)
}

// SetMember adds a user to a workspace, or changes the role of a member. If the caller is a cluster admin, the member
// is confirmed (model.Member.IsConfirmed), also if the role stays.
type SetMember struct {
	Workspace string     `cbor:"1,keyasint"`
	User      string     `cbor:"2,keyasint"`
	Role      model.Role `cbor:"3,keyasint"`
	// New says that the user isn't a member yet. Without it the user must be a member, so that
	// a typing error in a name adds nobody.
	New bool `cbor:"4,keyasint,omitempty"`
	// NewLogin is as in model.AddMemberRequest.
	NewLogin bool `cbor:"5,keyasint,omitempty"`
}

func (c *SetMember) apply(t *entryTx) error {
	w, err := t.requireWorkspaceAdmin(c.Workspace)
	if err != nil {
		return err
	}
	m := t.workspaces.copyMember(w, c.User)
	was := m.Role
	m.Role = c.Role
	if err := m.Validate(); err != nil {
		return err
	}
	switch {
	case c.New && was != "":
		return model.Errorf(model.CodeExists, "%s is a member of workspace %s already, with role %s: to change the role, run berth member set %s --role ROLE", c.User, w.Slug, was, model.ShellWord(c.User))
	case !c.New && was == "":
		return notMemberError(w, c.User)
	}
	if err := t.workspaces.checkRoleChange(w, c.User, was, c.Role); err != nil {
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
		t.workspaces.putMember(new(m))
	}
	if was == c.Role {
		return nil
	}
	e := model.Event{Type: "member.changed", Object: c.User, Workspace: w.ID,
		Message: c.User + " has role " + string(c.Role) + " in workspace " + w.Slug + " now, it was " + string(was)}
	if c.New {
		m.CreatedAt = t.at
		e.Type, e.Message = "member.added", c.User+" was added to workspace "+w.Slug+" with role "+string(c.Role)
	}
	t.workspaces.putMember(&m)
	t.addEvent(e)
	return nil
}

// copyMember returns a copy of the row of a user, or a new row. A user without a role isn't a member, but may be blocked.
func (t workspaceRules) copyMember(w *model.Workspace, user string) model.Member {
	return *cmp.Or(members.Get(t, "id", w.ID, user), &model.Member{Workspace: w.ID, User: user, CreatedAt: t.at})
}

// putMember writes the row of a user, or deletes the row if the user is neither a member nor blocked.
func (t workspaceRules) putMember(m *model.Member) {
	m.UpdatedAt = t.at
	if m.Role == "" && !m.Blocked {
		members.Delete(t, m)
		return
	}
	if m.Colour == 0 {
		m.Colour = colourFor(t, m.User)
	}
	members.Put(t, m)
}

// colourFor returns the colour that a user has in another workspace, or else the colour that the fewest users have.
func colourFor(in memdb.Reader, user string) int {
	for m := range members.Scan(in, "user", user) {
		if m.Colour != 0 {
			return m.Colour
		}
	}
	const maxCounted = 500 // among more users, each colour is in use many times
	var uses [1 + model.Colours]int
	counted, last := 0, ""
	for m := range members.Scan(in, "user") {
		if m.User == last {
			continue
		}
		if counted++; counted > maxCounted {
			break
		}
		last = m.User
		uses[m.Colour]++
	}
	return 1 + slices.Index(uses[1:], slices.Min(uses[1:]))
}

// checkVisitors refuses new visitors of an instance who aren't members of the workspace, and all visitors of an array.
func (t instanceRules) checkVisitors(w *model.Workspace, old, n *model.Instance) error {
	if n.JobArray != nil && len(n.Visitors) > 0 {
		return model.InvalidField("visitors", "%s is an array, and the pages of its members can't be shared with single users", n.Name)
	}
	for _, user := range n.Visitors {
		if m := members.Get(t, "id", w.ID, user); (m == nil || m.Role == "") && !slices.Contains(old.Visitors, user) {
			return model.InvalidField("visitors", "%.40q is no member of workspace %s: berth member ls shows them", user, w.Slug)
		}
	}
	return nil
}

// removeVisitor closes all pages of a workspace to a former member, so that a later member with the same name can't open the pages.
func (t instanceRules) removeVisitor(workspace, user string) (count int) {
	isShared := func(inst *model.Instance) bool { return slices.Contains(inst.Visitors, user) }
	for _, old := range slices.Collect(memdb.Filter(instances.Scan(t, "workspace", workspace), isShared)) {
		n := *old
		n.Visitors = nil
		for _, name := range old.Visitors {
			if name != user {
				n.Visitors = append(n.Visitors, name)
			}
		}
		t.put(&n)
		count++
	}
	return count
}

func notMemberError(w *model.Workspace, user string) error {
	return model.Errorf(model.CodeNotFound, "%.40q is no member of workspace %s: berth member ls shows them", user, w.Slug)
}

// checkRoleChange checks that the caller may change a user's role from was to role. The empty
// role means no membership.
func (t workspaceRules) checkRoleChange(w *model.Workspace, user string, was, role model.Role) error {
	if user == t.env.Principal && was != "" {
		return t.deniedError("nobody changes their own membership: ask another owner, or a cluster admin")
	}
	own := roleOf(t, t.env.Caller, w.ID)
	if (was.IsManager() || role.IsManager()) && own != model.RoleClusterAdmin && own != model.RoleOwner {
		return t.deniedError("only owners of the workspace make and unmake owners and admins")
	}
	if role.IsManager() && isServiceUser(t, user) {
		return model.InvalidField("role", "%s is a program, which can only be a member", user)
	}
	if role != model.RoleOwner && t.isLastOwner(w, was) {
		return model.Errorf(model.CodeConflict, "%s is the last owner of workspace %s: make another one first", user, w.Slug)
	}
	return nil
}

// isLastOwner reports whether a member with this role is the only owner of a workspace.
func (t workspaceRules) isLastOwner(w *model.Workspace, role model.Role) bool {
	return role == model.RoleOwner && memdb.Count(members.Scan(t, "id", w.ID), func(m *model.Member) bool { return m.Role == role }) == 1
}

// Members returns the members of a workspace by name. Users without a role aren't members, but
// are blocked.
func (v View) Members(workspaceID string) iter.Seq[*model.Member] {
	return members.Scan(v.txn, "id", workspaceID)
}

// Memberships returns the memberships of a user by workspace id. Without a user name it returns
// all memberships, by user name.
func (v View) Memberships(user string) iter.Seq[*model.Member] {
	if user == "" {
		return members.Scan(v.txn, "user")
	}
	return members.Scan(v.txn, "user", user)
}

// BlockUser prevents a user from starting runs in a workspace, or allows that again.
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
	m := t.workspaces.copyMember(w, c.User)
	if err := t.workspaces.checkBlock(&m); err != nil {
		return err
	}
	m.Blocked = c.Blocked
	t.workspaces.putMember(&m)
	t.result.Object = c.User
	e := model.Event{Type: "member.unblocked", Object: c.User, Workspace: w.ID, Message: "user " + c.User + " may start runs again"}
	if c.Blocked {
		e.Type, e.Message = "member.blocked", "user "+c.User+" can't start runs any more; active runs go on"
	}
	t.addEvent(e)
	return nil
}

// checkBlock checks that the caller may block or unblock a user: admins may for members, owners
// also for admins, and only cluster admins for owners.
func (t workspaceRules) checkBlock(m *model.Member) (err error) {
	switch m.Role {
	case model.RoleOwner:
		_, err = t.requireRole(m.Workspace, "only a cluster admin may block and unblock an owner")
	case model.RoleAdmin:
		_, err = t.requireRole(m.Workspace, "only owners of the workspace may block and unblock an admin", model.RoleOwner)
	}
	return err
}
