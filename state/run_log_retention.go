package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// The log of an ended run is on its node. A job holds the logs of its attempts until the job is deleted. All other logs
// have a time of their own, Run.LogExpiresAt.

// maxLogOrders limits the logs in one message to a node, since thousands of logs can expire with an array.
const maxLogOrders = 500

// isLogHeld reports whether the log of a run stays as long as its job.
func isLogHeld(r *model.Run) bool { return r.Log == model.LogKept && r.LogExpiresAt.IsZero() }

// heldKey is the key of a run in the index "held". ScanByID needs the empty text before the id.
func heldKey(r *model.Run) []byte {
	job := cmp.Or(r.Array, r.Instance)
	return memdb.KeyIf(isLogHeld(r), job, taskOrEmpty(job, r.Instance), uint64(max(0, r.Attempt)), "", r.ID) // #nosec G115 -- not negative
}

// taskOrEmpty returns the id of an array's task, and nothing for the job itself. That keeps the keys of most jobs short.
func taskOrEmpty(job, instance string) string {
	if instance == job {
		return ""
	}
	return instance
}

// keepLog decides how long to keep the log of run n, which ends now. The caller writes n.
func (t runRules) keepLog(n *model.Run) {
	if n.Node == "" {
		return
	}
	n.Log = model.LogKept
	until := t.at.Add(t.workspace(n.Workspace).Retention.Duration())
	job := instances.Get(t, "id", cmp.Or(n.Array, n.Instance))
	if job == nil || job.Kind != model.KindJob || job.Desired == model.DesiredDeleted {
		n.LogExpiresAt = t.limitLogTime(n, until)
	} else if oldest := memdb.First(runs.Scan(t, "held", job.ID, taskOrEmpty(job.ID, n.Instance))); oldest != nil && oldest.Attempt <= n.Attempt-capacityOf(t).HeldLogs {
		t.releaseLog(oldest, until)
	}
}

// releaseLog lets a log that a job has held expire at a time.
func (t runRules) releaseLog(run *model.Run, at time.Time) {
	n := *run
	n.LogExpiresAt = t.limitLogTime(run, at)
	t.put(&n)
}

// limitLogTime shortens the time of a log that no job holds, if its user has nearly used up the quota for ended jobs and
// runs in the state. The user has no command that deletes such a log, and would have to wait for the whole retention.
func (t runRules) limitLogTime(run *model.Run, at time.Time) time.Time {
	if sum, limit := historySpaceOf(t, spaceUse{workspace: run.Workspace, user: run.User}); isNearlyFull(sum, limit) {
		return earliest(at, t.at.Add(minHistory))
	}
	return at
}

// expireLog orders the node of a run to delete the log.
func (t runRules) expireLog(run *model.Run) {
	n := *run
	n.Log = model.LogDeleting
	if removedNodes.Get(t, "id", n.Node) != nil { // no node can confirm the deletion
		n.Log = model.LogDeleted
	}
	t.put(&n)
}

// markLogDeleted stores that a node has deleted a log as ordered.
func (t runRules) markLogDeleted(node, id string) {
	if run := runs.Get(t, "id", id); run != nil && run.Node == node && run.Log == model.LogDeleting {
		n := *run
		n.Log = model.LogDeleted
		t.put(&n)
	}
}

// logOrders returns the ids of the next runs whose logs a node has to delete.
func logOrders(in memdb.Reader, node string) (ids []string) {
	for r := range runs.Scan(in, "expiring", node) {
		ids = append(ids, r.ID)
		if len(ids) == maxLogOrders {
			break
		}
	}
	return ids
}
