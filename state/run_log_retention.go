package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// This file decides when the log of a finished run is deleted from the run's node. A job "holds" the logs of its runs
// (one per attempt), which means that they're kept until the job is deleted. Every other log expires on its own, at
// Run.LogExpiresAt.

// maxLogDeletions caps the log deletions in one message to a node. An array (a job with many tasks) can have thousands
// of logs that expire at once.
const maxLogDeletions = 500

// isLogHeld reports whether a run's log is kept for as long as its job exists.
func isLogHeld(r *model.Run) bool { return r.Log == model.LogKept && r.LogExpiresAt.IsZero() }

// heldKey is a run's key in the "held" index, which lists each job's held logs by task and attempt. The empty string in
// the key is there because memdb.ScanByID requires a string just before the ID.
func heldKey(r *model.Run) []byte {
	job := cmp.Or(r.Array, r.Instance)
	attempt := uint64(max(0, r.Attempt)) // #nosec G115 -- not negative
	return memdb.KeyIf(isLogHeld(r), job, taskOrEmpty(job, r.Instance), attempt, "", r.ID)
}

// taskOrEmpty returns the task part of a key in the "held" index: the instance ID for an array's task, or the empty
// string for any other job. Not repeating the job's ID keeps most keys short.
func taskOrEmpty(job, instance string) string {
	if instance == job {
		return ""
	}
	return instance
}

// keepLog decides how long to keep the log of a run that is finishing now. The caller must store the run.
func (t runRules) keepLog(run *model.Run) {
	if run.Node == "" {
		return // the run was never placed, so it has no log
	}
	run.Log = model.LogKept
	until := t.at.Add(t.workspace(run.Workspace).Retention.Duration())

	// With no job to hold it, the log expires after the workspace's retention period.
	job := instances.Get(t, "id", cmp.Or(run.Array, run.Instance))
	if job == nil || job.Kind != model.KindJob || job.Desired == model.DesiredDeleted {
		run.LogExpiresAt = t.limitLogTime(run, until)
		return
	}

	// A job can restart forever, so it holds only the logs of its latest HeldLogs attempts. If this attempt exceeds
	// that number, let the oldest log expire.
	oldest := memdb.First(runs.Scan(t, "held", job.ID, taskOrEmpty(job.ID, run.Instance)))
	if oldest != nil && oldest.Attempt <= run.Attempt-capacityOf(t).HeldLogs {
		t.releaseLog(oldest, until)
	}
}

// releaseLog schedules a log that a job was holding to expire at the given time.
func (t runRules) releaseLog(run *model.Run, at time.Time) {
	updated := *run
	updated.LogExpiresAt = t.limitLogTime(run, at)
	t.put(&updated)
}

// limitLogTime returns when a log that no job holds should expire. That is normally at, but it is sooner if the run's
// user has nearly used up their quota for finished jobs and runs. Users have no way to delete such a log, so they would
// otherwise have to wait out the whole retention period to free up quota.
func (t runRules) limitLogTime(run *model.Run, at time.Time) time.Time {
	used, limit := historySpaceOf(t, spaceUse{workspace: run.Workspace, user: run.User})
	if isNearlyFull(used, limit) {
		return earliest(at, t.at.Add(minHistory))
	}
	return at
}

// expireLog tells a run's node to delete its log.
func (t runRules) expireLog(run *model.Run) {
	updated := *run
	updated.Log = model.LogDeleting
	if removedNodes.Get(t, "id", updated.Node) != nil {
		// The node is gone, so it will never confirm the deletion.
		updated.Log = model.LogDeleted
	}
	t.put(&updated)
}

// markLogDeleted records a node's confirmation that it has deleted the log of the run with the given ID.
func (t runRules) markLogDeleted(node, id string) {
	if run := runs.Get(t, "id", id); run != nil && run.Node == node && run.Log == model.LogDeleting {
		updated := *run
		updated.Log = model.LogDeleted
		t.put(&updated)
	}
}

// logsToDelete returns the IDs of the next batch of runs whose logs a node must delete.
func logsToDelete(in memdb.Reader, node string) (ids []string) {
	for r := range runs.Scan(in, "expiring", node) {
		ids = append(ids, r.ID)
		if len(ids) == maxLogDeletions {
			break
		}
	}
	return ids
}
