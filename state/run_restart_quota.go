package state

import (
	"berth/model"
	"berth/state/memdb"
)

// Each restart adds a run to the replicated state, where each user has a quota of bytes ("space", fsm_quota.go). An
// automatic restart has no request that the quota could refuse. So earlier runs are shrunk, and a loop of quick restarts
// ends before it fills the quota.

// maxReplacedSpecBytes limits the texts, such as command and environment, that an old run keeps after a restart.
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

// lacksSpaceForRestarts reports whether the user of a run has used three quarters of the quota for history, such as ended
// runs.
func lacksSpaceForRestarts(in memdb.Reader, run *model.Run) bool {
	used, limit := historySpaceOf(in, spaceUse{workspace: run.Workspace, user: run.User})
	return used.Bytes > limit.bytes/4*3
}
