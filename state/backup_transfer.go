package state

import (
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// When a volume is transferred to another user, its older backups may contain files that the previous owner deleted,
// such as tokens. So those backups are "withdrawn": hidden from the new owner. They stay with the previous owner
// (Backup.Owner), and count toward that user's quota until they expire.

// transferBackups divides a volume's backups between its previous owner and its new one. old is the volume before the
// transfer, and v is the volume after it.
func (t volumeRules) transferBackups(old, v *model.Volume) {
	t.cancelOpenBackup(v.Subject())

	history := slices.Collect(backupsOf(t, v.Subject()))
	for i, b := range history {
		updated := *b
		switch {
		case b.IsWithdrawn && b.Owner != v.Owner:
			// The backup was withdrawn in an earlier transfer, and stays with its owner from that time.
			continue
		case b.IsWithdrawn:
			// The volume is going back to the backup's owner.
			updated.IsWithdrawn = false
			updated.VolumeName = ""
			updated.ExpiresAt = time.Time{}
		case !HasChangedSince(v, b):
			// The backup contains the same files as the volume, so there's nothing to hide.
			updated.Owner = v.Owner
		default:
			// The backup may contain deleted files, so it stays with the previous owner. Its retention period starts
			// with the next backup, if there is one.
			updated.IsWithdrawn = true
			updated.Owner = old.Owner
			updated.VolumeName = old.Name
			if i+1 < len(history) {
				updated.ExpiresAt = history[i+1].CreatedAt.Add(model.BackupRetention)
			}
		}
		backups.Put(t, &updated)
	}

	t.offerWithdrawnBackup(v)
	t.withdrawResults(v)
}

// offerWithdrawnBackup gives a volume's new owner the last backup from before the transfer, if nothing else is left of
// the volume. An outage of the volume's node isn't enough: an admin must have fenced the node, confirming that nothing
// is still running there.
func (t volumeRules) offerWithdrawnBackup(v *model.Volume) {
	b := newestBackup(t, v.Subject(), isComplete)
	if b == nil || !b.IsWithdrawn || !isLostOrFenced(t, v) {
		return
	}
	if !b.ExpiresAt.IsZero() { // a newer backup had already replaced it before the transfer
		return
	}

	offered := *b
	offered.IsWithdrawn = false
	offered.Owner = v.Owner
	offered.VolumeName = ""
	backups.Put(t, &offered)
}

// isWithdrawnBackupExpired reports whether a withdrawn backup should be deleted. As with other backups, its retention
// period starts when the volume's next backup is made.
func isWithdrawnBackupExpired(in memdb.Reader, b *model.Backup, now time.Time) bool {
	end := b.ExpiresAt
	if end.IsZero() {
		isNewer := func(x *model.Backup) bool { return isComplete(x) && x.Number > b.Number }
		next := memdb.First(memdb.Filter(backupsOf(in, b.Subject), isNewer))
		if next == nil {
			return false // nothing else would be left if the volume were lost
		}
		end = next.CreatedAt.Add(model.BackupRetention)
	}
	if !now.Before(end) {
		return true
	}

	// When the quota is nearly full, the volumes that the user still owns matter more than one that they gave away. So
	// delete a withdrawn backup early, but only if it's their oldest of this volume on this backup target.
	if !isQuotaNearlyFull(in, b) {
		return false
	}
	isOlder := func(x *model.Backup) bool { return x.Owner == b.Owner && x.Target == b.Target && x.Number < b.Number }
	isOldest := newestBackup(in, b.Subject, isOlder) == nil
	return isOldest
}

func hasWithdrawnBackup(in memdb.Reader, v *model.Volume) bool {
	return newestBackup(in, v.Subject(), func(b *model.Backup) bool { return isComplete(b) && b.IsWithdrawn }) != nil
}

// VolumeOfBackup returns a backup's volume as the backup's owner knows it, or nil if the volume is gone. For a
// withdrawn backup, it returns a detached copy with the owner and name from before the transfer. The caller must not
// store that copy.
func VolumeOfBackup(in memdb.Reader, b *model.Backup) *model.Volume {
	v := volumes.Get(in, "id", b.Subject.ID)
	if v == nil || !b.IsWithdrawn {
		return v
	}

	former := *v
	former.Owner = b.Owner
	former.Name = b.VolumeName
	former.Instance = ""
	former.Detached = true
	return &former
}

// WithdrawnBackups returns the complete backups that a user has kept from volumes that now belong to someone else.
func (v View) WithdrawnBackups(workspace, owner string) iter.Seq[*model.Backup] {
	return memdb.Filter(backups.Scan(v, "withdrawn", owner), func(b *model.Backup) bool {
		volume := v.Volume(b.Subject.ID)
		return isComplete(b) && volume != nil && volume.Workspace == workspace && !volume.IsErased()
	})
}
