package state

import (
	"berth/model"
	"berth/state/memdb"
)

// Each restart adds a run to the state, and no request of a user could be refused for it. So the earlier runs of an
// instance are small, and a loop of quick restarts ends before it has filled the space of its user.

// maxReplacedSpecBytes is the size of the texts up to which a run keeps all its options after the next run was created.
const maxReplacedSpecBytes = 4 << 10

// shrinkReplaced removes large options from a run that a new run replaces. The instance has these options.
func (t runRules) shrinkReplaced(id string) {
	old := runs.Get(t, "id", id)
	if old == nil || old.Spec.TextSize() <= maxReplacedSpecBytes {
		return
	}
	n := *old
	n.Spec.Env, n.Spec.Command, n.Spec.Entrypoint, n.Spec.Probe = nil, nil, nil, nil
	t.put(&n)
}

// restartsWithoutSpace is how many restarts an instance gets although lacksSpaceForRestarts is true.
const restartsWithoutSpace = 3

// lacksSpaceForRestarts reports whether the user of a run has used three quarters of the space for history.
func lacksSpaceForRestarts(in memdb.Reader, run *model.Run) bool {
	used, limit := historySpaceOf(in, spaceUse{workspace: run.Workspace, user: run.User})
	return used.Bytes > limit.bytes/4*3
}
