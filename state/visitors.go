package state

import (
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The pages of an instance are the web applications in its container, such as Jupyter. A visitor is a member of the
// workspace who was invited to open these pages.

// checkVisitors refuses new visitors of an instance who aren't members of the workspace, and all visitors of an array.
func (t instanceRules) checkVisitors(w *model.Workspace, old, n *model.Instance) error {
	if n.JobArray != nil && len(n.Visitors) > 0 {
		return model.InvalidField("visitors", "%s is an array, and the pages of its jobs can't be shared with single users", n.Name)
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
	for _, old := range slices.Collect(memdb.Filter(instances.ScanMentioning(t, []string{user}, "workspace", workspace), isShared)) {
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
