package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A mistake or a stolen key must not erase everything. So each request that leads to the deletion of a volume first sets
// Volume.BackupsKeptUntil. The node deletes the disk as usual. If that time hasn't come, the row then stays as a lost
// volume with its backups, until Tick or a cluster admin clears the time.

// protectBackups keeps the backups of a volume for a week from now, but not beyond the retention of its workspace or job.
// The caller writes v.
func (t volumeRules) protectBackups(v *model.Volume) {
	retention := t.workspace(v.Workspace).Retention.Duration()
	v.BackupsKeptUntil = t.at.Add(min(model.BackupRetention, retention))
	switch job := cmp.Or(instances.Get(t, "id", v.Job), instances.Get(t, "id", v.Instance)); {
	case job != nil && !job.EndedAt.IsZero() && !isExemptFromExpiry(gangOf(t, job)):
		v.BackupsKeptUntil = earliest(v.BackupsKeptUntil, job.EndedAt.Add(retention))
	case job == nil && v.Job != "": // the deletion of the job has applied its retention
		v.BackupsKeptUntil = earliest(v.BackupsKeptUntil, cmp.Or(v.PurgeAt, v.BackupsKeptUntil))
	}
}

// followDeletion precedes each write of a volume, and decides whether the backups of a deleted volume stay.
func (t volumeRules) followDeletion(v *model.Volume) {
	old := cmp.Or(volumes.Get(t, "id", v.ID), v)
	if v.Policy == "delete" && old.Policy != "delete" && !v.Detached { // for a final deletion, which protects nothing itself
		t.protectBackups(v)
	}
	if !v.Purging {
		return
	}

	hasBackups := LastBackup(t, v.ID) != nil || t.view().SavedResults(v) != nil || hasWithdrawnBackup(t, v)
	if !v.BackupsKeptUntil.After(t.at) || !hasBackups {
		v.BackupsKeptUntil = time.Time{}
		return
	}

	if !old.Purging {
		t.cancelOpenBackup(v.Subject())
		t.cancelOpenBackup(ResultsOf(v.ID))
		t.result.Notice = describeKeptBackup(t, v)
	}
}

// describeKeptBackup says how to get the files of a deleted volume back; empty: no backup stays.
func describeKeptBackup(in memdb.Reader, v *model.Volume) string {
	if !v.KeepsBackups() || LastBackup(in, v.ID) == nil && BackupToRead(in, ResultsOf(v.ID)) == nil {
		return ""
	}
	command := "berth up NAME --volume " + v.Name + "@latest"
	if LastBackup(in, v.ID) == nil || v.Array != "" {
		command = "berth job results " + v.Name
	}
	return fmt.Sprintf("the last backup of %s is kept until %s. To restore it: %s", v.Name, words.Time(v.BackupsKeptUntil), command)
}

// withKeptBackup adds describeKeptBackup to a text about the deletion of a volume.
func withKeptBackup(in memdb.Reader, v *model.Volume, text string) string {
	if kept := describeKeptBackup(in, v); kept != "" {
		return text + "; " + kept
	}
	return text
}

// keepOnlyBackups records that the disk of a deleted volume is gone.
func (t volumeRules) keepOnlyBackups(v *model.Volume) {
	n := *v
	n.OnDisk = false
	n.TrimIndex = 0
	n.Reason = model.ReasonVolumeLost
	n.Message = "deleted"
	t.put(&n)
}

// dropBackups ends the protection of a deleted volume's backups.
func (t volumeRules) dropBackups(v *model.Volume, why string) {
	n := *v
	n.BackupsKeptUntil = time.Time{}
	if v.KeepsBackups() {
		t.put(&n)
		t.addEventOf("volume.purging", &n, "", "deleting backups of "+n.Name+": "+why)
	} else if !v.Purging {
		t.purge(&n, why)
	}
}

// shortenProtection applies a new retention of a workspace to the backups of its deleted volumes. It leaves them at least
// PurgeWarning, so that a mistake can be corrected.
func (t volumeRules) shortenProtection(w *model.Workspace) {
	end := t.at.Add(max(w.Retention.Duration(), model.PurgeWarning))
	for v := range volumes.Scan(t, "detached", w.ID) {
		if n := *v; n.BackupsKeptUntil.After(end) {
			n.BackupsKeptUntil = end
			t.put(&n)
		}
	}
}

// isLastResort reports whether a backup is the newest of its volume, or shows the volume as it was a day ago (if no backup is
// that old, the oldest does). The second helps if somebody wipes the files and then asks for new backups.
func isLastResort(in memdb.Reader, b *model.Backup, now time.Time) bool {
	isDayOld := func(x *model.Backup) bool { return x.IsUsable() && now.Sub(x.CreatedAt) >= backupDay }
	earlier := cmp.Or(newestBackup(in, b.Subject, isDayOld), memdb.First(memdb.Filter(backupsOf(in, b.Subject), (*model.Backup).IsUsable)))
	return b == earlier || b == LastBackup(in, b.Subject.ID)
}
