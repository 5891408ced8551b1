package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// This file decides when a whole volume is backed up and when its backups expire, and has the commands that let users
// make and delete backups. An instance's volume is backed up at an interval while it's in use, and once more after it
// stops. A job's volume (Volume.Job is set) is only backed up while the job runs, so that a restart can resume from it.

const (
	// backupDelayAfterStop is how long a volume must be idle before it's backed up, so that a restart doesn't cause
	// a backup.
	backupDelayAfterStop = 5 * time.Minute
	// firstBackupAfter is the longest that a new volume can be in use before its first backup.
	firstBackupAfter = time.Hour
	// rebootTime is how long a periodic backup waits if the node with the previous backup is unreachable. Waiting is
	// worthwhile, because only the changes have to be sent to that node.
	rebootTime = time.Hour
)

// mayBeInUse reports whether a run may be writing to a volume. The node only reports IdleMiB once the run has finished.
func mayBeInUse(v *model.Volume) bool { return v.IdleMiB == 0 }

// isBackupForBrowsing reports whether v is a temporary volume that ShowBackup created, so that a user can copy files
// out of a backup.
func isBackupForBrowsing(v *model.Volume) bool { return v.ShowsBackup != "" }

// volumeKind is the subjectKind for whole volumes.
type volumeKind struct{}

func (volumeKind) name() model.SubjectKind { return model.SubjectVolume }

func (volumeKind) source(in memdb.Reader, id string, _ time.Time) *Source {
	v := volumes.Get(in, "id", id)
	if v == nil || v.IsErased() {
		return nil
	}
	return sourceOfVolume(in, v)
}

func sourceOfVolume(in memdb.Reader, v *model.Volume) *Source {
	return &Source{
		Workspace:     v.Workspace,
		Owner:         v.Owner,
		Name:          v.Name,
		Node:          v.Node,
		SizeMiB:       v.PromisedMiB(),
		whyUnreadable: whyVolumeCantBeSent(in, v),
		lost:          v.IsLost(),
		changedAt:     v.UpdatedAt,
		slots:         maxOpenSlots,
	}
}

// dueAt returns when a volume's next backup is due, or the zero time if it needs none. last is its latest backup, or
// nil if it has none.
func (volumeKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	v := volumes.Get(in, "id", s.ID)
	interval := backupSettings(in).Interval()
	if interval == 0 || !getsBackups(v) {
		return time.Time{}
	}
	// getsBackups only sees the volume's row, which is updated some time after a job ends. So check that the job still
	// has a run.
	if v.Job != "" && runUsingVolume(in, v) == nil {
		return time.Time{}
	}
	if last != nil && !HasChangedSince(v, last) {
		return time.Time{}
	}

	// Back up a restored volume right away. The backup that it came from may be on the same node now, or may expire.
	if last == nil && v.RestoredFrom != "" {
		return v.CreatedAt
	}
	if !mayBeInUse(v) {
		return cmp.Or(v.IdleSince, v.CreatedAt).Add(backupDelayAfterStop)
	}
	return dueWhileInUse(in, v, last, interval)
}

// dueWhileInUse is dueAt for a volume that a run may be writing to. interval is the cluster's backup interval.
func dueWhileInUse(in memdb.Reader, v *model.Volume, last *model.Backup, interval time.Duration) time.Time {
	if last == nil {
		return v.CreatedAt.Add(min(firstBackupAfter, interval))
	}
	if v.Job != "" {
		return endOfBackup(last).Add(min(jobBackupInterval, interval))
	}

	// The volume belongs to a running instance, so it needs periodic backups. If the node with the last backup is
	// unreachable, give it time to come back.
	due := endOfBackup(last).Add(interval)
	if node := nodes.Get(in, "id", last.Target); node != nil && !node.Reachable {
		backAt := node.Since.Add(min(rebootTime, interval))
		return latestOf(due, backAt)
	}
	return due
}

// endOfBackup returns when a complete backup finished. The backup interval is measured from that time, so that backups
// don't keep a slow link busy all the time.
func endOfBackup(b *model.Backup) time.Time { return latestOf(b.CreatedAt, b.CompletedAt) }

// all returns the IDs of the volumes that are backed up regularly. It ignores the optional filter, because the index
// already leaves out the volumes of finished jobs.
func (volumeKind) all(in memdb.Reader, _ func(string) bool) iter.Seq[string] {
	return mapToIDs(volumes.Scan(in, "backed-up"), volumeID)
}

// changed returns the volumes with backups that were written since an earlier view. It also returns every volume that's
// backed up regularly, because those become due as time passes.
func (k volumeKind) changed(v, since View) iter.Seq[string] {
	written := memdb.Filter(memdb.WrittenSince(volumes, v, since), func(x *model.Volume) bool {
		return memdb.First(backupsOf(v, model.VolumeSubject(x.ID))) != nil
	})

	ids := slices.Collect(k.all(v, anyID))
	ids = slices.AppendSeq(ids, mapToIDs(written, volumeID))
	return slices.Values(ids)
}

// overdue returns every volume that gets backups as a candidate, and leaves it to the caller to find the late ones.
func (k volumeKind) overdue(in memdb.Reader) iter.Seq[string] { return k.all(in, anyID) }

func volumeID(v *model.Volume) string { return v.ID }

// canBeBackedUp reports whether a volume has files of its own on a disk, and isn't being deleted.
func canBeBackedUp(v *model.Volume) bool {
	return v.OnDisk && !v.Purging && !isBackupForBrowsing(v)
}

// getsBackups reports whether a volume is backed up regularly. A job's volume is only backed up while it's in use. This
// function defines the "backed-up" index, so it can only look at the volume's own row.
func getsBackups(v *model.Volume) bool {
	return canBeBackedUp(v) && (v.Job == "" || mayBeInUse(v))
}

// BackedUpVolumes returns the volumes that get regular backups. CountBackup ignores all others.
func (v View) BackedUpVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "backed-up") }

// CountBackup adds a volume to counts, unless it needs no backup, like the volume of a finished job.
func (v View) CountBackup(counts *model.BackupCounts, volume *model.Volume) {
	if !canBeBackedUp(volume) {
		return
	}
	// Count a job's volume only while the job runs and automatic backups are on. An instance's volume always counts.
	if volume.Job != "" && (backupSettings(v).Interval() == 0 || runUsingVolume(v, volume) == nil) {
		return
	}

	last := LastBackup(v, volume.ID)
	switch {
	case last == nil:
		counts.Missing++
	case !HasChangedSince(volume, last):
		counts.Current++
	default:
		counts.Changed++
		if counts.Changed == 1 || last.CreatedAt.Before(counts.OldestAt) {
			counts.OldestAt = last.CreatedAt
		}
	}
}

// HasChangedSince reports whether a volume may have changed since one of its backups was made.
func HasChangedSince(v *model.Volume, b *model.Backup) bool {
	return mayBeInUse(v) || v.IdleSince.After(b.CreatedAt)
}

// Backups returns a volume's backups in all phases, oldest first. It leaves out withdrawn backups, which stayed with
// the previous owner when the volume was transferred.
func (v View) Backups(volume string) iter.Seq[*model.Backup] {
	all := backupRowsOf(v, model.VolumeSubject(volume))
	return memdb.Filter(all, func(b *model.Backup) bool { return !b.IsWithdrawn })
}

// LastBackup returns a volume's newest usable backup, or nil if there is none.
func LastBackup(in memdb.Reader, volume string) *model.Backup {
	return newestBackup(in, model.VolumeSubject(volume), (*model.Backup).IsUsable)
}

// hasBackup reports whether a volume, or at least its results, would survive the loss of its node.
func hasBackup(in memdb.Reader, v *model.Volume) bool {
	return newestBackup(in, v.Subject(), isComplete) != nil || BackupToRead(in, ResultsOf(v.ID)) != nil
}

// describeDisk fills in the details about a new backup's volume that restores and the retention rules need.
func describeDisk(in memdb.Reader, b *model.Backup) {
	v := volumes.Get(in, "id", b.Subject.ID)
	b.SizeMiB = v.SizeMiB
	b.IsFromWorker = isWorker(in, v.Node)
	b.IsPeriodic = v.Job == "" && mayBeInUse(v)

	if inst := instances.Get(in, "id", v.Instance); inst != nil {
		b.Origin = model.BackupOrigin{
			Kind:         inst.Kind,
			Image:        inst.Spec.Image,
			ImageDigest:  inst.Spec.ImageDigest,
			VolumePath:   inst.Spec.VolumePath,
			ServesModels: len(inst.Spec.Models) > 0,
		}
	} else if last := newestBackup(in, b.Subject, isComplete); last != nil {
		b.Origin = last.Origin
	}
}

// BackUpVolume starts a backup of a volume, unless one is already being written. The result is the backup's ID.
type BackUpVolume struct {
	ID string `cbor:"1,keyasint"`
}

func (c *BackUpVolume) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}

	// A backup is "open" while it's being written. If an open one is already reading the volume itself (it has no
	// From), return that one. It now counts as requested, so it's kept longer than a periodic backup.
	if open := openBackupOf(t, v.Subject()); open != nil && open.From == "" {
		if open.IsPeriodic {
			requested := *open
			requested.IsPeriodic = false
			backups.Put(t, &requested)
		}
		t.result.Object = open.ID
		return nil
	}

	// Any other backup in progress only copies older data from one store to another, so cancel it.
	t.cancelOpenBackup(v.Subject())

	source := sourceOfVolume(t, v)
	source.Subject = v.Subject()
	next, why := newBackupPlanner(t, t.at).planBackup(source, nil)
	if next == nil {
		return model.Errorf(model.CodeConflict, "can't back up %s: %s", v.Name, why)
	}

	next.IsPeriodic = false
	t.startBackup(next)
	t.result.Object = next.ID
	return nil
}

// RemoveBackup deletes a backup of a volume.
type RemoveBackup struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RemoveBackup) apply(t *entryTx) error {
	old, v, err := t.volumes.requireBackup(c.ID)
	if err != nil {
		return err
	}
	if isBackupNeeded(t, old) {
		return model.Errorf(model.CodeConflict, "backup %s is in use by a restore or another backup", old.ID).
			Advise("Try again later")
	}

	// A mistake or a stolen key must not be able to erase every backup.
	if isLastResort(t, old, t.at) && !t.env.isClusterAdmin() {
		return t.deniedError("only cluster admins can delete the latest backup of " + v.Name +
			" or the one kept as a 24-hour restore point")
	}

	t.result.Object = old.ID
	t.deleteBackup(old)

	// The row of a deleted volume is only kept for its backups. Writing it back unchanged runs updateBackupProtection,
	// which allows the row to be deleted if this was the last backup.
	if v.KeepsBackups() {
		stored := *volumes.Get(t, "id", v.ID)
		t.volumes.put(&stored)
	}

	t.volumes.deleteShownBackups(v, func(b *model.Backup) bool { return b.ID == old.ID })
	return nil
}

// deleteShownBackups deletes the temporary volumes that ShowBackup created from removed backups, so that the files are
// really gone.
func (t volumeRules) deleteShownBackups(v *model.Volume, isRemoved func(*model.Backup) bool) {
	// The "lasting" index has the volumes that don't belong to a job, including these temporary ones.
	for shown := range volumes.Scan(t, "lasting", v.Workspace) {
		b := backups.Get(t, "id", shown.ShowsBackup)
		if b != nil && isRemoved(b) && !shown.Purging {
			t.purge(shown, "its source backup was deleted by "+t.env.Principal)
		}
	}
}

// requireBackup returns a volume backup that the caller can change, and its volume as returned by VolumeOfBackup.
func (t volumeRules) requireBackup(id string) (*model.Backup, *model.Volume, error) {
	notFound := model.Errorf(model.CodeNotFound, "backup %.40q not found", id)
	b := backups.Get(t, "id", id)
	if b == nil || !b.Subject.IsDisk() {
		return nil, nil, notFound
	}
	v := VolumeOfBackup(t, b)
	if v == nil || !t.isMemberOf(v.Workspace) {
		return nil, nil, notFound
	}

	// A withdrawn backup stayed with the previous owner when the volume was transferred. Don't reveal to anyone else
	// that it exists.
	err := checkOwner(t, t.env.Caller, v)
	if err != nil && b.IsWithdrawn {
		return nil, nil, notFound
	}
	return b, v, err
}

// isLostOrFenced reports whether a volume is lost, or is on an unreachable node that an admin has fenced, meaning
// confirmed that nothing is still running there.
func isLostOrFenced(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	fenced := node != nil && !node.Reachable && !node.FencedAt.IsZero()
	return v.IsLost() || fenced
}

// isBackupExpired reports whether the cluster should automatically delete a backup of a volume that still exists.
func isBackupExpired(in memdb.Reader, b *model.Backup, now time.Time) bool {
	v := volumes.Get(in, "id", b.Subject.ID)
	switch {
	case !isComplete(b):
		return false
	case IsOutOfReach(in, v) && !v.Purging:
		// The backups may be all that's left of the volume, so keep every one.
		return false
	case b.IsWithdrawn: // it stayed with the previous owner when the volume was transferred
		return isWithdrawnBackupExpired(in, b, now)
	case b.Problem != "" && SpaceForBackup(in, b, b.Target) < b.DataMiB:
		// The backup is damaged, and its replacement needs the space.
		return true
	case v.Job != "":
		return isJobBackupExpired(in, b, v)
	case b.Origin.ServesModels && isTargetOutOfSpace(in, b.Target):
		// Another instance needs the space, and model weights can be downloaded again.
		return true
	}
	return isSuperseded(in, b, v, now)
}

// IsOutOfReach reports whether a volume is lost, or on an unreachable node.
func IsOutOfReach(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	return node == nil || !node.Reachable || v.IsLost()
}
