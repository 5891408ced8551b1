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

// An ended job is deleted with its disks, logs and results after the retention time of its workspace. The job's "clock"
// (model.Expiry) has the times of the end, of the warning and of the deletion. No command sets the clock: after each
// command, updateAll derives it from the status of the job. The leader's command Tick then warns
// and deletes.

// noteInstance notes a written or deleted job for updateAll, if the write can change a clock.
func (t retentionRules) noteInstance(inst *model.Instance) {
	if inst.Kind == model.KindJob && !inst.IsPart() && (hasRunAndEnded(inst) || !inst.EndedAt.IsZero()) {
		t.staleJobs.add(inst.ID)
	}
}

// hasRunAndEnded is IsEndedJob without the jobs that were never started.
func hasRunAndEnded(job *model.Instance) bool {
	return job.IsEndedJob() && (job.Run != "" || job.JobArray != nil)
}

// updateAll starts and stops the clocks of the jobs that this entry has touched.
func (t retentionRules) updateAll() {
	for len(t.staleJobs.ids) > 0 {
		switch job := instances.Get(t, "id", t.staleJobs.next()); {
		case job == nil || job.Desired == model.DesiredDeleted:
		case !hasRunAndEnded(job):
			t.put(job, model.Expiry{})
		case isExemptFromExpiry(job):
			t.put(job, model.Expiry{EndedAt: job.Since})
		case job.ExpiresAt.IsZero() || job.Since.After(job.EndedAt) || job.KeptUntil.After(job.ExpiresAt):
			t.put(job, t.expiryAfter(job, job.Since, time.Time{}))
		}
	}
}

// isExemptFromExpiry reports whether an ended job doesn't expire. The job of a removed user stays until it is given to
// another user, since a warning would reach nobody.
func isExemptFromExpiry(job *model.Instance) bool {
	return job.Keep || !job.ToBeDeletedAt.IsZero() || strings.HasPrefix(job.Owner, model.FormerUserPrefix)
}

// expiryAfter returns the clock of a job that has ended at a time. The deletion is at least the warning time from now, so
// that the owner can react.
func (t retentionRules) expiryAfter(job *model.Instance, end, notBefore time.Time) model.Expiry {
	r := t.workspace(job.Workspace).Retention
	due := latestOf(end.Add(r.Duration()), job.KeptUntil)
	return model.Expiry{
		EndedAt:   end,
		WarnAt:    due.Add(-r.WarningTime()),
		ExpiresAt: latestOf(due, notBefore, t.at.Add(r.WarningTime())),
	}
}

func (t retentionRules) put(job *model.Instance, e model.Expiry) {
	if !e.EndedAt.Equal(job.EndedAt) || !e.ExpiresAt.Equal(job.ExpiresAt) || !e.WarnAt.Equal(job.WarnAt) {
		n := *job
		n.Expiry = e
		t.instances.putWithParts(job, &n)
	}
}

// followWorkspace applies the new retention of a workspace to its ended jobs, and returns a notice for the caller. A
// shorter retention deletes nothing within PurgeWarning, so that a mistake can be corrected.
func (t retentionRules) followWorkspace(id string) (notice string) {
	t.volumes.shortenProtection(t.workspace(id))
	earlier := 0
	first := time.Time{}
	for job := range instances.Scan(t, "workspace", id) {
		if jobDueAt(job).IsZero() {
			continue
		}
		e := t.expiryAfter(job, job.EndedAt, earliest(job.ExpiresAt, t.at.Add(model.PurgeWarning)))
		t.put(job, e)
		if e.ExpiresAt.Before(job.ExpiresAt) {
			earlier, first = earlier+1, earliestKnown(first, e.ExpiresAt)
		}
	}

	if earlier == 0 {
		return ""
	}
	return fmt.Sprintf("%s will now be deleted sooner (as early as %s)", words.Count(earlier, "finished job"), words.Time(first))
}

// repeatWarnings forgets all warnings of deletions, after a restore or a recovery. So the warnings are sent again: a user
// may have reacted, such as with berth keep, and the log entry of that command may be lost.
func (t retentionRules) repeatWarnings() {
	for inst := range instances.Scan(t, "id") {
		if inst.ExpiresSoon() {
			t.put(inst, t.expiryAfter(inst, inst.EndedAt, inst.ExpiresAt))
		} else if inst.Warning != nil {
			n := *inst
			n.Warning = nil
			t.instances.put(&n)
		}
	}

	for v := range volumes.Scan(t, "due") {
		if v.PurgeAnnounced {
			n := *v
			n.PurgeAnnounced = false
			t.volumes.put(&n)
		}
	}
}

// jobDueAt returns when a Tick has to warn of the expiry of a job, or to delete the job; zero: never.
func jobDueAt(job *model.Instance) time.Time {
	if job.Desired == model.DesiredDeleted {
		return time.Time{}
	}
	return earliestKnown(job.WarnAt, job.ExpiresAt)
}

// tick warns of the expiry of a job, or deletes the job. A job stays while its owner's dependents need its results.
func (t retentionRules) tick(job *model.Instance) {
	switch {
	case !job.ExpiresSoon():
		t.warn(job)
	case t.dependencies.isNeededByOwner(job):
		t.put(job, model.Expiry{EndedAt: job.EndedAt, ExpiresAt: t.at.Add(inputRetention)})
	default:
		t.expire(job, model.ReasonExpired, "deleted along with its files (retention period expired)")
	}
}

// warn tells the owner of a job about its expiry. The same message covers the owner's jobs whose warnings would follow
// within the warning time, so a person with thousands of jobs gets one message a week.
func (t retentionRules) warn(first *model.Instance) {
	horizon := t.at.Add(t.workspace(first.Workspace).Retention.WarningTime())
	var names []string
	var from time.Time
	for job := range takeWhile(instances.Scan(t, "expiring"), func(job *model.Instance) bool { return !jobDueAt(job).After(horizon) }) {
		if job.Workspace == first.Workspace && job.Owner == first.Owner && !job.ExpiresSoon() {
			e := model.Expiry{EndedAt: job.EndedAt, ExpiresAt: latestOf(job.ExpiresAt, horizon)}
			t.put(job, e)
			names, from = append(names, job.Name), earliestKnown(from, e.ExpiresAt)
		}
	}

	slices.Sort(names)
	t.addEventOf("instance.expires_soon", first, "", describeExpiry(names, len(names), from))
}

// ExpiringJobs returns a warning for each owner in a workspace who was told that jobs are deleted soon, with the first of
// these jobs.
func (v View) ExpiringJobs(workspaceID string) iter.Seq2[*model.Instance, string] {
	return func(yield func(*model.Instance, string) bool) {
		for first := range memdb.ScanHeads(instances, v, "warned", 1, func(job *model.Instance) []byte { return memdb.Key(job.Workspace, job.Owner) }, workspaceID) {
			names, count := firstExpiringJobs(v, workspaceID, first.Owner)
			if !yield(first, describeExpiry(names, count, first.ExpiresAt)) {
				return
			}
		}
	}
}

// firstExpiringJobs returns the sorted names of an owner's jobs that are deleted first, and the number of all that are
// deleted soon.
func firstExpiringJobs(v View, workspaceID, owner string) (names []string, count int) {
	count = instances.Count(v, "warned", workspaceID, owner)
	for job := range instances.Scan(v, "warned", workspaceID, owner) {
		if names = append(names, job.Name); len(names) == shortListLength {
			break
		}
	}
	slices.Sort(names)
	return names, count
}

// describeExpiry returns the warning about a number of jobs, of which the first is deleted at a time. names needn't be complete.
func describeExpiry(names []string, count int, from time.Time) string {
	if count == 1 {
		return fmt.Sprintf("job %s and its files, logs and results will be deleted on %s. To keep it: berth keep %[1]s",
			names[0], words.Time(from))
	}
	return fmt.Sprintf("jobs %s will be deleted starting %s, along with their files, logs and results (see berth ps -a -o wide). "+
		"To keep a job: berth keep NAME", shortListOf(names, count), words.Time(from))
}

// expire deletes an ended job, whose files are deleted now. reason and why are for the event.
func (t retentionRules) expire(job *model.Instance, reason, why string) {
	n := *job
	n.ExpiresAt = t.at
	t.instances.deleteFor(&n, reason, why)
	t.instances.updateGang(n.ID) // now, so that the same Tick expires the logs of its ranks
}

// filesExpireAt returns until when the files of a job that is deleted now are kept at most.
func (t retentionRules) filesExpireAt(job *model.Instance) time.Time {
	return cmp.Or(gangOf(t, job).ExpiresAt, t.at.Add(t.workspace(job.Workspace).Retention.Duration()))
}

// releaseFiles sets separate deletion times for the logs of a deleted job, and for the volumes that it has left on other
// nodes.
func (t retentionRules) releaseFiles(job *model.Instance) {
	for run := range runs.Scan(t, "held", job.ID) {
		t.runs.releaseLog(run, t.filesExpireAt(job))
	}
	for v := range volumes.Scan(t, "job", job.ID) {
		if v.Policy == model.PolicyWithJob && !v.Purging && v.Array == "" {
			t.volumes.release(v, job)
		} else if n := *v; v.Array != "" && !v.Purging && hasBackup(t, v) { // it's deleted after the array's row
			t.volumes.protectBackups(&n)
			t.volumes.put(&n)
		}
	}
}

// PruneJobs deletes ended jobs now, as the end of their retention would. Jobs that are gone already are ignored.
type PruneJobs struct {
	Workspace string    `cbor:"1,keyasint"`
	Jobs      []string  `cbor:"2,keyasint"`          // IDs
	EndedBy   time.Time `cbor:"3,keyasint,omitzero"` // refuse jobs that have ended after this time; zero: no limit
}

func (c *PruneJobs) apply(t *entryTx) error {
	if _, err := t.requireMember(c.Workspace); err != nil {
		return err
	}
	if len(c.Jobs) > model.MaxPrunedJobs {
		return model.InvalidField("jobs", "too many for one request (got %d, max %d)", len(c.Jobs), model.MaxPrunedJobs)
	}

	for _, id := range c.Jobs {
		if job := instances.Get(t, "id", id); job != nil && job.Desired != model.DesiredDeleted && job.Workspace == c.Workspace {
			if err := cmp.Or(checkOwner(t, t.env.Caller, job), t.instances.refusePart(id), c.checkPrunable(job, t.at)); err != nil {
				return err
			}
			t.retention.expire(job, "", "deleted along with its files by "+t.env.Principal)
		}
	}

	t.result.Object = c.Workspace
	return nil
}

func (c *PruneJobs) checkPrunable(job *model.Instance, now time.Time) error {
	switch {
	case job.EndedAt.IsZero():
		return model.Errorf(model.CodeConflict, "%s isn't a finished job", job.Name).Advise("Select the jobs again and retry")
	case !c.EndedBy.IsZero() && job.EndedAt.After(c.EndedBy):
		return model.Errorf(model.CodeConflict, "job %s was rerun after it was selected", job.Name).Advise("Select the jobs again and retry")
	case job.IsKeptAt(now):
		return model.Errorf(model.CodeConflict, "job %s is protected from pruning", job.Name).
			Advise("To remove the protection: `berth keep %s --undo`", job.Name)
	}
	return nil
}
