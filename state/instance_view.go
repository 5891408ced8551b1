package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

func (v View) Instance(id string) *model.Instance { return instances.Get(v.txn, "id", id) }

// Instances returns the instances of a workspace from an id on, by id.
func (v View) Instances(workspaceID, from string) iter.Seq[*model.Instance] {
	return takeWhile(instances.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(i *model.Instance) bool { return i.Workspace == workspaceID })
}

// InstancesBesideQueue returns the instances of a workspace by id, without pending and ended jobs. Of the ended jobs, it has
// only the few members of arrays whose rows aren't deleted yet.
func (v View) InstancesBesideQueue(workspaceID string) iter.Seq[*model.Instance] {
	return instances.Scan(v.txn, "unended", workspaceID, "")
}

// PendingJobs returns the jobs of a workspace that wait or are starting, the newest first.
func (v View) PendingJobs(workspaceID string) iter.Seq[*model.Instance] {
	return instances.ScanBackward(v.txn, "unended", workspaceID, string(model.StatusPending))
}

// NewestInstances returns the instances of a workspace, the newest first. With a text, it returns only the undeleted
// instances whose name contains the text: first those with this name, then the others in the reverse order of their names.
func (v View) NewestInstances(workspaceID, text string) iter.Seq[*model.Instance] {
	if text != "" {
		return func(yield func(*model.Instance) bool) {
			for exact := range instances.Scan(v.txn, "name", workspaceID, text) {
				if !yield(exact) {
					return
				}
			}
			memdb.Filter(memdb.Search(instances, v.txn, "name", text, workspaceID), func(i *model.Instance) bool { return i.Name != text })(yield)
		}
	}
	return instances.ScanBackward(v.txn, "workspace", workspaceID)
}

// WarnedInstances returns the instances whose deletion at the end of their lifetime is announced.
func (v View) WarnedInstances() iter.Seq[*model.Instance] {
	due := takeWhile(instances.Scan(v.txn, "due"), func(i *model.Instance) bool { return !instanceDueAt(i).After(v.At().Add(endWarning)) })
	return memdb.Filter(due, func(i *model.Instance) bool { return i.Warning != nil })
}
