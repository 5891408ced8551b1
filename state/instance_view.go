package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// Instance returns the instance with the given ID, or nil.
func (v View) Instance(id string) *model.Instance { return instances.Get(v.txn, "id", id) }

// Instances returns a workspace's instances in ID order, starting at the ID from.
func (v View) Instances(workspaceID, from string) iter.Seq[*model.Instance] {
	return takeWhile(instances.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(i *model.Instance) bool { return i.Workspace == workspaceID })
}

// UnqueuedInstances returns a workspace's instances in ID order, leaving out pending and finished jobs. It does
// include the few finished array tasks whose rows haven't been deleted yet.
func (v View) UnqueuedInstances(workspaceID string) iter.Seq[*model.Instance] {
	return instances.Scan(v.txn, "unended", workspaceID, "")
}

// PendingJobs returns a workspace's jobs that are waiting or starting, newest first.
func (v View) PendingJobs(workspaceID string) iter.Seq[*model.Instance] {
	return instances.ScanBackward(v.txn, "unended", workspaceID, string(model.StatusPending))
}

// NewestInstances returns a workspace's instances, newest first. If text isn't empty, it returns only undeleted
// instances whose name contains text: exact matches first, then the rest in reverse name order.
func (v View) NewestInstances(workspaceID, text string) iter.Seq[*model.Instance] {
	if text == "" {
		return instances.ScanBackward(v.txn, "workspace", workspaceID)
	}

	return func(yield func(*model.Instance) bool) {
		for exact := range instances.Scan(v.txn, "name", workspaceID, text) {
			if !yield(exact) {
				return
			}
		}
		for inst := range memdb.Search(instances, v.txn, "name", text, workspaceID) {
			if inst.Name == text {
				continue // already yielded above
			}
			if !yield(inst) {
				return
			}
		}
	}
}

// WarnedInstances returns the instances that are about to expire and whose owners have been warned.
func (v View) WarnedInstances() iter.Seq[*model.Instance] {
	// A warning comes at most endWarning before the deletion, so there's no need to scan further ahead.
	due := takeWhile(instances.Scan(v.txn, "due"), func(i *model.Instance) bool {
		return !instanceDueAt(i).After(v.At().Add(endWarning))
	})
	return memdb.Filter(due, func(i *model.Instance) bool { return i.Warning != nil })
}
