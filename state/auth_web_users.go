package state

import (
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// An instance's web users are the workspace members who were invited to open its web apps, such as Jupyter.

// checkWebUsers rejects new web users who aren't members of the workspace. Arrays can't have web users at all.
func (t instanceRules) checkWebUsers(w *model.Workspace, old, updated *model.Instance) error {
	if updated.JobArray != nil && len(updated.WebUsers) > 0 {
		return model.InvalidField("web_users",
			"%s is an array, so its web apps can't be shared with individual users", updated.Name)
	}

	for _, user := range updated.WebUsers {
		m := members.Get(t, "id", w.ID, user)
		member := m != nil && m.Role != ""
		if !member && !slices.Contains(old.WebUsers, user) {
			return model.InvalidField("web_users",
				"%.40q isn't a member of workspace %s. To list members: berth member ls", user, w.Slug)
		}
	}
	return nil
}

// removeWebUser removes a former member from the web users of every instance in a workspace, so that a later member
// with the same name doesn't inherit the access. It returns how many instances it changed.
func (t instanceRules) removeWebUser(workspace, user string) int {
	candidates := memdb.ScanMentioning(instances, t, []string{user}, "workspace", workspace)
	isShared := func(inst *model.Instance) bool { return slices.Contains(inst.WebUsers, user) }
	shared := slices.Collect(memdb.Filter(candidates, isShared))

	for _, old := range shared {
		updated := *old
		updated.WebUsers = nil
		for _, name := range old.WebUsers {
			if name != user {
				updated.WebUsers = append(updated.WebUsers, name)
			}
		}
		t.put(&updated)
	}
	return len(shared)
}
