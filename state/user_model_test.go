package state

import (
	"fmt"

	"pgregory.net/rapid"

	"berth/model"
)

// people adds and removes members, and blocks users.
func (m *modelRun) people(t *rapid.T) {
	ws, user := oneOf(t, m.workspaceIDs()), one(t, []string{"root", "alice", "bob", "bob", "carol", ""}, "user")
	role := one(t, []model.Role{model.RoleOwner, model.RoleAdmin, model.RoleMember, model.RoleMember, "chief", ""}, "role")
	var cmd Command
	switch upTo(t, 5, "what") {
	case 0:
		cmd = &SetMember{Workspace: ws, User: user, Role: role, New: true}
	case 1, 2:
		cmd = &SetMember{Workspace: ws, User: user, Role: role, New: m.view().Member(ws, user) == nil}
	case 3:
		var there []string
		for x := range m.view().Members(ws) {
			there = append(there, x.User)
		}
		cmd = &RemoveMember{Workspace: ws, User: oneOf(t, there)}
		if upTo(t, 3, "everywhere") == 0 {
			m.chainKeys(t, user)
			cmd = &RemoveUser{User: user}
		}
	default:
		cmd = &BlockUser{Workspace: ws, User: user, Blocked: upTo(t, 5, "block") == 0}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))

	// There are only a few names, so keep them usable.
	if _, isRemoval := cmd.(*RemoveUser); isRemoval {
		m.do(t, &ReinstateUser{User: user}, rootCaller)
	}
}

// chainKeys lets a cluster admin create a key in another name. Further credentials are created and rotated with such keys.
func (m *modelRun) chainKeys(t *rapid.T, user string) {
	callers := []Caller{{Principal: user, Role: model.RoleClusterAdmin}}
	for range upTo(t, 6, "steps") {
		by, id := callers[len(callers)-1], m.newID(t, "k", nil)
		switch upTo(t, 3, "step") {
		case 0:
			m.do(t, &RotateKey{ID: one(t, callers, "key").Key, Hash: "g"}, by)
		case 1:
			m.do(t, &AddAuthorizedKey{ID: id, Workspace: "w1", Name: id, PublicKey: "ssh-ed25519 " + id}, by)
		default:
			m.do(t, &CreateKey{ID: id, Kind: model.KeyAdmin, Hash: "h", User: "of-" + id}, by)
			callers = append(callers, Caller{Principal: "of-" + id, Role: model.RoleClusterAdmin, Key: id})
		}
	}
}

func (m *modelRun) projectIDs(ws string) (ids []string) {
	for p := range m.view().Projects(ws) {
		ids = append(ids, p.ID)
	}
	return ids
}

// projects creates, changes or deletes a project.
func (m *modelRun) projects(t *rapid.T) {
	ws := oneOf(t, m.workspaceIDs())
	ids := m.projectIDs(ws)
	title := one(t, []string{"one", "two", "two", "line\nbreak", ""}, "title")
	var cmd Command
	switch what := upTo(t, 3, "what"); {
	case len(ids) == 0 || what == 0 && len(ids) < 4:
		cmd = &CreateProject{ID: m.newID(t, "p", ids), Workspace: ws, Title: title}
	case what == 1:
		cmd = &UpdateProject{ID: oneOf(t, ids), Title: &title}
	default:
		cmd = &DeleteProject{ID: oneOf(t, ids)}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

// secrets sets and deletes secrets of users and workspaces.
func (m *modelRun) secrets(t *rapid.T) {
	ws, name, shared := oneOf(t, m.workspaceIDs()), one(t, secretNames, "name"), rapid.Bool().Draw(t, "shared")
	var cmd Command = &SetSecret{Name: name, Workspace: ws, Value: model.SealedSecret{Ciphertext: []byte{1}}, Shared: shared}
	if upTo(t, 3, "delete") == 0 {
		cmd = &RemoveSecret{Name: name, Workspace: ws, Shared: shared}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

var secretNames = []string{"ONE", "ONE", "TWO", "BERTH_RUN"}

// sshKeys adds and deletes SSH keys of users.
func (m *modelRun) sshKeys(t *rapid.T) {
	ws, id := oneOf(t, m.workspaceIDs()), one(t, []string{"s1", "s2", "s3", ""}, "id")
	var cmd Command = &AddAuthorizedKey{ID: id, Workspace: ws, Name: id, PublicKey: "ssh-ed25519 " + id}
	if upTo(t, 3, "delete") == 0 {
		cmd = &RemoveAuthorizedKey{ID: id, Workspace: ws}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

// sshKeysHold: SSH keys end with the membership of their user. Cluster admins need no membership.
func sshKeysHold(_, v View, _ Command) error {
	for a := range authorizedKeys.Scan(v.txn, "id") {
		if w := v.Workspace(a.Workspace); w == nil || !w.DeletedAt.IsZero() || len(a.Keys) == 0 {
			return fmt.Errorf("%s has %d SSH keys in workspace %s, which may be deleted", a.User, len(a.Keys), a.Workspace)
		}
	}
	return nil
}

// secretOwner returns whose secret a command changes: only managers of the workspace may change the
// secrets without an owner.
func secretOwner(shared bool, by Caller) string {
	if shared {
		return ""
	}
	return by.Principal
}

// secretsHold: an instance gets secrets of its owner and its workspace only, and secrets end with the
// membership of their owner.
func secretsHold(_, v View, _ Command) error {
	for s := range secrets.Scan(v.txn, "id") {
		if w := v.Workspace(s.Workspace); w == nil || !w.DeletedAt.IsZero() {
			return fmt.Errorf("secret %s is in workspace %s, which is deleted", s.Name, s.Workspace)
		}
	}
	if secrets.Count(v.txn, "id") == 0 {
		return nil
	}
	for w := range v.Workspaces("") {
		for i := range v.Instances(w.ID, "") {
			for _, name := range secretNames {
				if s, err := v.Secret(i, name); err == nil && (s.Workspace != i.Workspace || s.Owner != "" && s.Owner != i.Owner) {
					return fmt.Errorf("instance %s of %s gets a secret of %s in workspace %s", i.ID, i.Owner, s.Owner, s.Workspace)
				}
			}
		}
	}
	return nil
}

// ownersStay: a workspace never loses its last owner, unless the owner leaves the cluster.
func ownersStay(before, after View, cmd Command) error {
	_, leaves := cmd.(*RemoveUser)
	if _, restores := cmd.(*RestoreSnapshot); restores || leaves || before.Cluster() == nil {
		return nil
	}
	owners := func(v View, ws string) (n int) {
		for m := range v.Members(ws) {
			if m.Role == model.RoleOwner {
				n++
			}
		}
		return n
	}
	for w := range before.Workspaces("") {
		if owners(before, w.ID) > 0 && owners(after, w.ID) == 0 {
			return fmt.Errorf("workspace %s lost its last owner by %T", w.ID, cmd)
		}
	}
	return nil
}

// renames reports whether a command changes the slug of a workspace.
func renames(cmd Command) bool {
	c, ok := cmd.(*UpdateWorkspace)
	return ok && c.Slug != nil
}

// projectsHold: the project of an instance exists in the same workspace, and the instance's
// runs have the same project.
func projectsHold(_, v View, _ Command) error {
	for w := range v.Workspaces("") {
		for i := range v.Instances(w.ID, "") {
			p := v.Project(i.Project)
			if i.Project != "" && i.Desired != model.DesiredDeleted && (p == nil || p.Workspace != w.ID) {
				return fmt.Errorf("instance %s of workspace %s is in project %s, which is %+v", i.ID, w.ID, i.Project, p)
			}
			if r := v.Run(i.Run); r != nil && r.Project != i.Project {
				return fmt.Errorf("run %s is of project %q, its instance of %q", r.ID, r.Project, i.Project)
			}
		}
	}
	return nil
}

// mayRole is an independent implementation of who may give a user a role in a workspace. The
// empty role ends the membership.
func mayRole(v View, ws, user string, role model.Role, by Caller) bool {
	var was model.Role
	if m := v.Member(ws, user); m != nil {
		was = m.Role
	}
	switch {
	case user == by.Principal && was != "":
		return false
	case by.Role == model.RoleClusterAdmin || by.Role == model.RoleSystem:
		return true
	case was == "" || was == model.RoleMember:
		if role == "" || role == model.RoleMember {
			return owns(v, ws, by)
		}
	}
	return owns(v, ws, by) && v.Member(ws, by.Principal).Role == model.RoleOwner
}

// noteTeam counts the results of commands for members and projects.
func (p paths) noteTeam(cmd Command, res Result) {
	done := res.Err == nil && !res.Replay
	refused := res.Err != nil && res.Err.Code == model.CodeConflict
	switch c := cmd.(type) {
	case *SetMember:
		p.count(done && c.New, "member added")
		p.count(done && !c.New, "role changed")
		p.count(refused, "last owner kept")
	case *RemoveMember:
		p.count(done, "member removed")
		p.count(refused, "last owner kept")
	case *DeleteProject:
		p.count(done, "project deleted")
		p.count(refused, "project in use")
	case *CreateInstance:
		p.count(done && c.Start && c.Project != "", "started in a project")
	}
}
