package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
)

// By default, the retention period doesn't apply to a job that made files, because they may be the only copy of
// someone's work. Workspace.KeepsJobFiles says so, and an admin turns it off by choosing a period.
//
// Clusters without Cluster.KeepsWork have the old default, which deleted every job. LiftRetention converts them.

// isKeptForFiles reports whether a finished job is exempt from the retention period because of its files. A setup's
// files are never the user's work.
func (t retentionRules) isKeptForFiles(job *model.Instance) bool {
	return t.workspace(job.Workspace).KeepsJobFiles && !job.IsSetup() && t.mayHaveFiles(job)
}

// mayHaveFiles reports whether a finished job has, or may have, files on any of its volumes. Only a successful job is
// taken to have none. After any other end, the node's last search may be from an earlier attempt.
func (t retentionRules) mayHaveFiles(job *model.Instance) bool {
	succeeded := job.JobStatus() == model.JobSucceeded
	isEmpty := func(v *model.Volume) bool { return v.Purging || (succeeded && v.Outputs.HasNoFiles) }

	for _, rank := range gangRanks(t, job) {
		// A volume that was attached or transferred to the job has files that the node's search doesn't count.
		current := volumes.Get(t, "id", rank.Volume)
		if current != nil && (current.Job == "" || current.Job == rank.ID && !isEmpty(current)) {
			return true
		}

		for v := range volumes.Scan(t, "job", rank.ID) {
			if !isEmpty(v) {
				return true
			}
		}
	}
	return false
}

// noteVolume queues a volume's job for updateAll if the volume has turned out to be empty, or may no longer be. Either
// version of the volume may be nil.
func (t retentionRules) noteVolume(before, after *model.Volume) {
	if before == nil || after == nil || before.Outputs.HasNoFiles == after.Outputs.HasNoFiles {
		return
	}
	if inst := instances.Get(t, "id", before.Job); inst != nil {
		t.noteInstance(JobOf(t, inst))
	}
}

// keepJobFiles sets w.KeepsJobFiles, stores a copy of w, and applies the setting to the jobs that have finished.
func (t retentionRules) keepJobFiles(w *model.Workspace) {
	w.KeepsJobFiles = true
	w.ModifyIndex = t.index
	workspaces.Put(t, new(*w))
	t.stopTimers(w.ID)
}

// stopTimers cancels the expiry of a workspace's jobs that are now kept for their files.
func (t retentionRules) stopTimers(workspace string) {
	for job := range instances.Scan(t, "workspace", workspace) {
		if !jobDueAt(job).IsZero() && t.isKeptForFiles(job) {
			t.put(job, model.Expiry{EndedAt: job.EndedAt})
		}
	}
}

// startTimers schedules the expiry of a workspace's jobs that were kept for their files, and returns a notice for the
// caller. No job is deleted sooner than model.PurgeWarning from now, which leaves time to correct a mistake.
func (t retentionRules) startTimers(workspace string) (notice string) {
	count := 0
	var firstExpiry time.Time
	for job := range instances.Scan(t, "workspace", workspace) {
		finished := !job.EndedAt.IsZero() && !job.IsPart() && job.Desired != model.DesiredDeleted
		if !finished || !job.ExpiresAt.IsZero() || isExemptFromExpiry(job) {
			continue
		}

		e := t.expiryAfter(job, job.EndedAt, t.at.Add(model.PurgeWarning))
		t.put(job, e)
		count++
		firstExpiry = earliestKnown(firstExpiry, e.ExpiresAt)
	}

	if count == 0 {
		return ""
	}
	return fmt.Sprintf("the files of %s will now be deleted (as early as %s)",
		words.Count(count, "finished job"), words.Time(firstExpiry))
}

// LiftRetention gives a cluster the current default: each workspace whose retention period equals the default now keeps
// the jobs that made files. It does nothing the second time, so a period that an admin chooses afterward stays. The
// leader proposes it after an upgrade, and after restoring a snapshot from before that upgrade.
type LiftRetention struct{}

// SinceVersion implements gate.Versioned.
func (*LiftRetention) SinceVersion() uint64 { return 2 }

func (c *LiftRetention) apply(t *entryTx) error {
	if t.cluster().KeepsWork {
		return nil
	}

	cluster := *t.cluster()
	cluster.KeepsWork = true
	clusters.Put(t, &cluster)

	for w := range workspaces.Scan(t, "id") {
		if !hasOldDefault(w) || !w.DeletedAt.IsZero() {
			continue
		}

		lifted := *w
		t.retention.keepJobFiles(&lifted)
		t.addEventOf("workspace.updated", &lifted, "", fmt.Sprintf(
			"workspace %s now keeps jobs that made files until someone deletes them. "+
				"To delete them after %d days again: berth workspace set %[1]s --retention %[2]dd",
			w.Slug, w.Retention.Value))
	}
	return nil
}

// hasOldDefault reports whether LiftRetention would change a workspace, if the cluster hasn't applied it yet.
func hasOldDefault(w *model.Workspace) bool {
	return w.Retention == model.DefaultRetention && !w.KeepsJobFiles
}

// hasOldDefaultRetention reports whether the cluster has yet to apply LiftRetention.
func (v View) hasOldDefaultRetention() bool {
	cluster := v.Cluster()
	return cluster != nil && !cluster.KeepsWork
}

// CanLiftRetention reports whether the leader should propose LiftRetention now. The answer changes with TopicCluster.
func (v View) CanLiftRetention() bool {
	return v.hasOldDefaultRetention() && v.Cluster().Version >= new(LiftRetention).SinceVersion()
}

// isOldDefaultDue reports whether a Tick that's proposed at the given time could warn about or delete a job because of
// the old default retention.
func (v View) isOldDefaultDue(at time.Time) bool {
	// The Tick's entry gets a later time than its proposal.
	const margin = time.Hour

	for job := range instances.Scan(v, "expiring") {
		if jobDueAt(job).After(at.Add(margin)) {
			return false
		}
		if !job.IsSetup() && hasOldDefault(v.Workspace(job.Workspace)) {
			return true
		}
	}
	return false
}
