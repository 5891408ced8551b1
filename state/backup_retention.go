package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A mistake or a stolen key must not be able to erase everything. So any request that leads to a volume's deletion
// first sets Volume.BackupsKeptUntil, which "protects" the backups. The volume is then marked as Purging, and its node
// deletes the disk as usual. If BackupsKeptUntil is still in the future, the row stays behind as a lost volume with its
// backups, until Tick or a cluster admin clears the field.

// protectBackups keeps a volume's backups for a week from now, but not beyond the retention period of its workspace or
// job. The caller must store v.
func (t volumeRules) protectBackups(v *model.Volume) {
	retention := t.workspace(v.Workspace).Retention.Duration()
	v.BackupsKeptUntil = t.at.Add(min(model.BackupRetention, retention))

	job := instances.Get(t, "id", v.Job)
	if job == nil {
		job = instances.Get(t, "id", v.Instance)
	}

	if job == nil {
		// If the volume had a job, deleting that job set PurgeAt to the end of the job's retention period.
		if v.Job != "" && !v.PurgeAt.IsZero() {
			v.BackupsKeptUntil = earliest(v.BackupsKeptUntil, v.PurgeAt)
		}
		return
	}

	// Deleting a finished job must not make its data last longer than it would have anyway.
	filesExpire := !t.workspace(v.Workspace).KeepsJobFiles
	willExpire := filesExpire && !job.EndedAt.IsZero() && !isExemptFromExpiry(gangOf(t, job))
	if willExpire {
		v.BackupsKeptUntil = earliest(v.BackupsKeptUntil, job.EndedAt.Add(retention))
	}
}

// updateBackupProtection is called before every write of a volume. It decides whether a deleted volume's backups are
// kept.
func (t volumeRules) updateBackupProtection(v *model.Volume) {
	old := volumes.Get(t, "id", v.ID)
	if old == nil {
		old = v // the volume is new, so this write changes neither its policy nor Purging
	}

	// With the "delete" policy, the volume is deleted later without a request, so protect its backups now.
	if v.Policy == "delete" && old.Policy != "delete" && !v.Detached {
		t.protectBackups(v)
	}
	if !v.Purging {
		return
	}

	// If the protection has expired, or there's nothing to protect, the volume is erased completely.
	hasBackups := LastBackup(t, v.ID) != nil || t.view().SavedResults(v) != nil || hasWithdrawnBackup(t, v)
	if !v.BackupsKeptUntil.After(t.at) || !hasBackups {
		v.BackupsKeptUntil = time.Time{}
		return
	}

	// If this write starts the deletion, backups in progress can't finish, because the disk is going away.
	if !old.Purging {
		t.cancelOpenBackup(v.Subject())
		t.cancelOpenBackup(ResultsOf(v.ID))
		t.result.Notice = describeKeptBackup(t, v)
	}
}

// describeKeptBackup explains how to get a deleted volume's files back. It returns "" if no backup is kept.
func describeKeptBackup(in memdb.Reader, v *model.Volume) string {
	if !v.KeepsBackups() {
		return ""
	}
	last := LastBackup(in, v.ID)
	if last == nil && BackupToRead(in, ResultsOf(v.ID)) == nil {
		return ""
	}

	command := "berth up NAME --volume " + v.Name + "@latest"
	if last == nil || v.Array != "" {
		command = "berth job results " + v.Name
	}
	return fmt.Sprintf("the last backup of %s is kept until %s. To restore it: %s",
		v.Name, words.Time(v.BackupsKeptUntil), command)
}

// withKeptBackup appends the result of describeKeptBackup to a message about a volume's deletion.
func withKeptBackup(in memdb.Reader, v *model.Volume, text string) string {
	if kept := describeKeptBackup(in, v); kept != "" {
		return text + "; " + kept
	}
	return text
}

// keepOnlyBackups records that a deleted volume's disk is gone. Its row stays, so that its backups can be restored.
func (t volumeRules) keepOnlyBackups(v *model.Volume) {
	deleted := *v
	deleted.OnDisk = false
	deleted.TrimIndex = 0
	deleted.Reason = model.ReasonVolumeLost
	deleted.Message = "deleted"
	t.put(&deleted)
}

// dropBackups stops protecting a volume's backups, so that they're deleted. It also deletes the volume itself, if that
// hasn't happened yet.
func (t volumeRules) dropBackups(v *model.Volume, why string) {
	unprotected := *v
	unprotected.BackupsKeptUntil = time.Time{}
	if v.KeepsBackups() { // the volume is already deleted, and only its backups remain
		t.put(&unprotected)
		t.addEventOf("volume.purging", &unprotected, "", "deleting backups of "+unprotected.Name+": "+why)
	} else if !v.Purging {
		t.purge(&unprotected, why)
	}
}

// shortenProtection applies a workspace's new retention period to the backups of its deleted volumes. They're still
// kept for at least model.PurgeWarning, so that a mistake can be corrected.
func (t volumeRules) shortenProtection(w *model.Workspace) {
	end := t.at.Add(max(w.Retention.Duration(), model.PurgeWarning))
	for v := range volumes.Scan(t, "detached", w.ID) {
		if v.BackupsKeptUntil.After(end) {
			updated := *v
			updated.BackupsKeptUntil = end
			t.put(&updated)
		}
	}
}

// isLastResort reports whether b is one of a volume's two most protected backups: the newest one, and the one that
// shows the volume as it was a day ago. The second helps if someone wipes the files and then requests new backups.
func isLastResort(in memdb.Reader, b *model.Backup, now time.Time) bool {
	isDayOld := func(x *model.Backup) bool { return x.IsUsable() && now.Sub(x.CreatedAt) >= backupDay }
	earlier := newestBackup(in, b.Subject, isDayOld)
	if earlier == nil {
		// No backup is a day old yet, so the oldest one stands in.
		usable := memdb.Filter(backupsOf(in, b.Subject), (*model.Backup).IsUsable)
		earlier = memdb.First(usable)
	}
	return b == earlier || b == LastBackup(in, b.Subject.ID)
}
