package state

import (
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The pages of an instance are the web applications in its container, such as Jupyter. A visitor is a member of the
// workspace who was invited to open these pages.

// checkWebUsers refuses new visitors of an instance who aren't members of the workspace, and all visitors of an array.
func (t instanceRules) checkWebUsers(w *model.Workspace, old, n *model.Instance) error {
	if n.JobArray != nil && len(n.WebUsers) > 0 {
		return model.InvalidField("web_users", "%s is an array, so its web apps can't be shared with individual users", n.Name)
	}
	for _, user := range n.WebUsers {
		if m := members.Get(t, "id", w.ID, user); (m == nil || m.Role == "") && !slices.Contains(old.WebUsers, user) {
			return model.InvalidField("web_users", "%.40q isn't a member of workspace %s. To list members: berth member ls", user, w.Slug)
		}
	}
	return nil
}

// removeWebUser closes all pages of a workspace to a former member, so that a later member with the same name can't open the pages.
func (t instanceRules) removeWebUser(workspace, user string) (count int) {
	isShared := func(inst *model.Instance) bool { return slices.Contains(inst.WebUsers, user) }
	for _, old := range slices.Collect(memdb.Filter(memdb.ScanMentioning(instances, t, []string{user}, "workspace", workspace), isShared)) {
		n := *old
		n.WebUsers = nil
		for _, name := range old.WebUsers {
			if name != user {
				n.WebUsers = append(n.WebUsers, name)
			}
		}
		t.put(&n)
		count++
	}
	return count
}
