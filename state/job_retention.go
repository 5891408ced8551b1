package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A finished job is deleted, along with its volumes, logs and results, after its workspace's retention period. By
// default, that only happens to jobs that made no files (see job_retention_default.go). The job's model.Expiry has
// three stages:
//
//	not finished  the Expiry is zero
//	finished      EndedAt is set, and so are WarnAt and ExpiresAt unless the job is exempt
//	warned        WarnAt has been cleared, which makes ExpiresSoon true
//
// Commands don't have to maintain the expiry, because updateAll derives it from the job's status after every command.
// The Tick command sends the warning at WarnAt, and deletes the job at ExpiresAt.

// noteInstance queues a written or deleted job for updateAll if its expiry may need to change.
func (t retentionRules) noteInstance(inst *model.Instance) {
	if inst.Kind != model.KindJob || inst.IsPart() {
		return
	}
	hasExpiry := !inst.EndedAt.IsZero() // it must be cleared if the job has been started again
	if hasRunAndEnded(inst) || hasExpiry {
		t.staleJobs.add(inst.ID)
	}
}

// hasRunAndEnded is like IsEndedJob, but excludes jobs that were never started.
func hasRunAndEnded(job *model.Instance) bool {
	return job.IsEndedJob() && (job.Run != "" || job.JobArray != nil)
}

// updateAll sets or clears the expiry of each job that the current log entry has changed.
func (t retentionRules) updateAll() {
	for len(t.staleJobs.ids) > 0 {
		id := t.staleJobs.next()
		job := instances.Get(t, "id", id)
		if job == nil || job.Desired == model.DesiredDeleted {
			continue
		}

		if !hasRunAndEnded(job) { // it has been started again
			t.put(job, model.Expiry{})
			continue
		}

		job = t.volumes.discardFailedSetupVolume(job)

		finishedAt := job.Since // when the job's current status began
		if isExemptFromExpiry(job) || t.isKeptForFiles(job) {
			t.put(job, model.Expiry{EndedAt: finishedAt})
			continue
		}

		unscheduled := job.ExpiresAt.IsZero()
		finishedAgain := finishedAt.After(job.EndedAt)
		keptLonger := job.KeptUntil.After(job.ExpiresAt)
		if unscheduled || finishedAgain || keptLonger {
			t.put(job, t.expiryAfter(job, finishedAt, time.Time{} /* notBefore */))
		}
	}
}

// isExemptFromExpiry reports whether the retention period doesn't apply to a finished job. That's true if its owner has
// chosen to keep it or has set a deletion time. A removed user's job also stays until it is transferred, because a
// warning wouldn't reach anyone. A setup can't be transferred, so it doesn't stay.
func isExemptFromExpiry(job *model.Instance) bool {
	awaitsTransfer := strings.HasPrefix(job.Owner, model.FormerUserPrefix) && !job.IsSetup()
	return job.Keep || !job.ToBeDeletedAt.IsZero() || awaitsTransfer
}

// maxSetupRetention limits how long a failed setup is kept. Each attempt to fix it leaves another one, and one whose
// save failed still has its volume.
var maxSetupRetention = model.Retention{Unit: model.RetentionDays, Value: 1}

// periodOf returns how long a job is kept once it has finished.
func (t retentionRules) periodOf(job *model.Instance) model.Retention {
	period := t.workspace(job.Workspace).Retention
	if job.IsSetup() && period.Duration() > maxSetupRetention.Duration() {
		return maxSetupRetention
	}
	return period
}

// expiryAfter returns the expiry for a job that finished at end. The job is deleted no earlier than notBefore, and no
// earlier than one warning period from now, so that its owner has time to react.
func (t retentionRules) expiryAfter(job *model.Instance, end, notBefore time.Time) model.Expiry {
	r := t.periodOf(job)
	due := latestOf(end.Add(r.Duration()), job.KeptUntil)
	return model.Expiry{
		EndedAt:   end,
		WarnAt:    due.Add(-r.WarningTime()),
		ExpiresAt: latestOf(due, notBefore, t.at.Add(r.WarningTime())),
	}
}

// put writes the job with expiry e, if that changes anything.
func (t retentionRules) put(job *model.Instance, e model.Expiry) {
	if e.EndedAt.Equal(job.EndedAt) && e.ExpiresAt.Equal(job.ExpiresAt) && e.WarnAt.Equal(job.WarnAt) {
		return
	}

	updated := *job
	updated.Expiry = e
	t.instances.putWithParts(job, &updated)
}

// followWorkspace applies a workspace's new retention period to its finished jobs, and returns a notice for the caller.
// A shorter period never moves a deletion to less than model.PurgeWarning from now, which leaves time to correct a
// mistake.
func (t retentionRules) followWorkspace(id string) (notice string) {
	t.volumes.shortenProtection(t.workspace(id))

	soonerCount := 0 // number of jobs that now expire sooner
	var firstExpiry time.Time
	for job := range instances.Scan(t, "workspace", id) {
		if jobDueAt(job).IsZero() {
			continue // not a finished job that's going to expire
		}

		notBefore := earliest(job.ExpiresAt, t.at.Add(model.PurgeWarning))
		e := t.expiryAfter(job, job.EndedAt, notBefore)
		t.put(job, e)
		if e.ExpiresAt.Before(job.ExpiresAt) {
			soonerCount++
			firstExpiry = earliestKnown(firstExpiry, e.ExpiresAt)
		}
	}

	if soonerCount == 0 {
		return ""
	}
	return fmt.Sprintf("%s will now be deleted sooner (as early as %s)",
		words.Count(soonerCount, "finished job"), words.Time(firstExpiry))
}

// repeatWarnings resets all deletion warnings after a restore or recovery, so that they are sent again. A user may have
// responded to a warning, for example with berth keep, in a log entry that has now been lost.
func (t retentionRules) repeatWarnings() {
	for inst := range instances.Scan(t, "id") {
		if inst.ExpiresSoon() {
			t.put(inst, t.expiryAfter(inst, inst.EndedAt, inst.ExpiresAt))
		} else if inst.Warning != nil {
			updated := *inst
			updated.Warning = nil
			t.instances.put(&updated)
		}
	}

	for v := range volumes.Scan(t, "due") {
		if v.PurgeAnnounced {
			updated := *v
			updated.PurgeAnnounced = false
			t.volumes.put(&updated)
		}
	}
}

// jobDueAt returns when a Tick must next warn that the job is about to expire, or delete it. It returns the zero time
// if neither is needed.
func jobDueAt(job *model.Instance) time.Time {
	if job.Desired == model.DesiredDeleted {
		return time.Time{}
	}
	return earliestKnown(job.WarnAt, job.ExpiresAt)
}

// tick warns that a job is about to expire, or deletes it if the warning has been sent. The deletion is postponed while
// the owner's other jobs still need its results.
func (t retentionRules) tick(job *model.Instance) {
	warned := job.ExpiresSoon()
	switch {
	case !warned:
		t.warn(job)
	case t.dependencies.isNeededByOwner(job):
		// Check again later. WarnAt stays clear, so the owner isn't warned a second time.
		t.put(job, model.Expiry{EndedAt: job.EndedAt, ExpiresAt: t.at.Add(inputRetention)})
	default:
		t.expire(job, model.ReasonExpired, "deleted along with its files (retention period expired)")
	}
}

// warn tells a job's owner that it is about to expire. The same message covers the owner's other jobs that would get a
// warning within one warning period, so even someone with thousands of jobs gets only one message per period. first is
// the job whose warning is due now.
func (t retentionRules) warn(first *model.Instance) {
	horizon := t.at.Add(t.periodOf(first).WarningTime())
	dueSoon := takeWhile(instances.Scan(t, "expiring"), func(job *model.Instance) bool {
		return !jobDueAt(job).After(horizon)
	})

	var names []string
	var firstExpiry time.Time
	for job := range dueSoon {
		if job.Workspace != first.Workspace || job.Owner != first.Owner || job.ExpiresSoon() {
			continue
		}

		// Clearing WarnAt marks the job as warned. Every job gets a full warning period.
		noticeEnds := t.at.Add(t.periodOf(job).WarningTime())
		e := model.Expiry{EndedAt: job.EndedAt, ExpiresAt: latestOf(job.ExpiresAt, noticeEnds)}
		t.put(job, e)
		names = append(names, job.Name)
		firstExpiry = earliestKnown(firstExpiry, e.ExpiresAt)
	}

	slices.Sort(names)
	t.addEventOf("instance.expires_soon", first, "", describeExpiry(names, len(names), firstExpiry))
}

// ExpiringJobs yields one pair for each owner in the workspace who has been warned about expiring jobs: the first job
// to expire, and the text of the warning.
func (v View) ExpiringJobs(workspaceID string) iter.Seq2[*model.Instance, string] {
	byOwner := func(job *model.Instance) []byte { return memdb.Key(job.Workspace, job.Owner) }
	return func(yield func(*model.Instance, string) bool) {
		// The "warned" index holds the jobs whose owners have been warned. ScanHeads yields the first for each owner.
		for first := range memdb.ScanHeads(instances, v, "warned", 1, byOwner, workspaceID) {
			names, count := firstExpiringJobs(v, workspaceID, first.Owner)
			if !yield(first, describeExpiry(names, count, first.ExpiresAt)) {
				return
			}
		}
	}
}

// firstExpiringJobs returns the sorted names of an owner's next few jobs to expire, and the total number of jobs that
// the owner has been warned about.
func firstExpiringJobs(v View, workspaceID, owner string) (names []string, count int) {
	count = instances.Count(v, "warned", workspaceID, owner)
	for job := range instances.Scan(v, "warned", workspaceID, owner) {
		names = append(names, job.Name)
		if len(names) == shortListLength {
			break
		}
	}
	slices.Sort(names)
	return names, count
}

// describeExpiry returns the warning that count jobs will be deleted, starting at from. names may list only some of
// them.
func describeExpiry(names []string, count int, from time.Time) string {
	if count == 1 {
		return fmt.Sprintf("job %s and its files, logs and results will be deleted on %s. To keep it: berth keep %[1]s",
			names[0], words.Time(from))
	}
	return fmt.Sprintf("jobs %s will be deleted starting %s, along with their files, logs and results (see berth ps -a -o wide). "+
		"To keep a job: berth keep NAME", shortListOf(names, count), words.Time(from))
}

// expire deletes a finished job and its files right away. reason and why go into the event.
func (t retentionRules) expire(job *model.Instance, reason, why string) {
	updated := *job
	updated.ExpiresAt = t.at
	t.instances.deleteFor(&updated, reason, why)

	// Update the gang now, so that the same Tick also expires the logs of its ranks.
	t.instances.updateGang(updated.ID)
}

// filesExpireAt returns how long to keep the files of a job that is being deleted now: until the job would have
// expired, or for one retention period if it has no expiry.
func (t retentionRules) filesExpireAt(job *model.Instance) time.Time {
	return cmp.Or(gangOf(t, job).ExpiresAt, t.at.Add(t.workspace(job.Workspace).Retention.Duration()))
}

// releaseFiles schedules the deletion of a deleted job's logs, and of the volumes that it left on other nodes. Until
// now, they would have expired along with the job.
func (t retentionRules) releaseFiles(job *model.Instance) {
	for run := range runs.Scan(t, "held", job.ID) {
		t.runs.releaseLog(run, t.filesExpireAt(job))
	}

	for v := range volumes.Scan(t, "job", job.ID) {
		if v.Purging {
			continue
		}

		belongsToTask := v.Array != "" // a task of a job array
		switch {
		case !belongsToTask && v.Policy == model.PolicyWithJob:
			t.volumes.release(v, job)
		case belongsToTask && hasBackup(t, v):
			// A task's volume is deleted once the array's row is gone, so only its backups need protecting here.
			updated := *v
			t.volumes.protectBackups(&updated)
			t.volumes.put(&updated)
		}
	}
}

// PruneJobs deletes finished jobs now, as if their retention period had ended. It ignores jobs that are already gone.
type PruneJobs struct {
	Workspace string   `cbor:"1,keyasint"`
	Jobs      []string `cbor:"2,keyasint"` // job IDs
	// EndedBy, if set, rejects jobs that finished after this time. It protects a job that was rerun after it was
	// selected.
	EndedBy time.Time `cbor:"3,keyasint,omitzero"`
	// SparesInputs rejects jobs whose results an unfinished dependent needs.
	SparesInputs bool `cbor:"4,keyasint,omitempty" since:"2,optional"`
}

func (c *PruneJobs) apply(t *entryTx) error {
	if _, err := t.requireMember(c.Workspace); err != nil {
		return err
	}
	if len(c.Jobs) > model.MaxPrunedJobs {
		return model.InvalidField("jobs", "too many for one request (got %d, max %d)", len(c.Jobs), model.MaxPrunedJobs)
	}

	for _, id := range c.Jobs {
		job := instances.Get(t, "id", id)
		if job == nil || job.Desired == model.DesiredDeleted || job.Workspace != c.Workspace {
			continue
		}

		if err := checkOwner(t, t.env.Caller, job); err != nil {
			return err
		}
		if err := t.instances.refusePart(id); err != nil {
			return err
		}
		if err := c.checkPrunable(job, t.at); err != nil {
			return err
		}

		if c.SparesInputs {
			if waiting := t.view().DependentsInNeedOf(job); len(waiting) > 0 {
				return model.Errorf(model.CodeConflict, "can't prune job %s: %s needs its results", job.Name, waiting[0].Name).
					Advise("To delete it anyway: `berth rm %s`", job.Name)
			}
		}

		t.retention.expire(job, "", "deleted along with its files by "+t.env.Principal)
	}

	t.result.Object = c.Workspace
	return nil
}

// checkPrunable rejects a job whose files may still be wanted, because it is unfinished, was rerun, or is being kept.
func (c *PruneJobs) checkPrunable(job *model.Instance, now time.Time) error {
	switch {
	case job.EndedAt.IsZero():
		return model.Errorf(model.CodeConflict, "%s isn't a finished job", job.Name).
			Advise("Select the jobs again and retry")
	case !c.EndedBy.IsZero() && job.EndedAt.After(c.EndedBy):
		return model.Errorf(model.CodeConflict, "job %s was rerun after it was selected", job.Name).
			Advise("Select the jobs again and retry")
	case job.IsKeptAt(now):
		return model.Errorf(model.CodeConflict, "job %s is protected from pruning", job.Name).
			Advise("To remove the protection: `berth keep %s --undo`", job.Name)
	}
	return nil
}
