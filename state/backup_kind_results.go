package state

import (
	"cmp"
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// ResultsOf returns the backup subject that identifies the results on a volume.
func ResultsOf(volume string) model.Subject {
	return model.Subject{Kind: model.SubjectResults, ID: volume}
}

// resultsKind is the subjectKind for the results directory on a job's volume. Results are backed up separately from the
// volume, once the job has stopped using it. The subject's ID is the volume's.
type resultsKind struct{}

func (resultsKind) name() model.SubjectKind { return model.SubjectResults }

func (resultsKind) source(in memdb.Reader, id string, _ time.Time) *Source {
	v := volumes.Get(in, "id", id)
	if v == nil || v.IsErased() {
		return nil
	}

	// Once an interactive instance has taken over the job's volume, the volume is backed up as a whole. The results
	// then stop being a subject, as soon as they have no backup that's newer than the whole volume's.
	if isInteractive(in, v) && !hasOnlyBackupOfResults(in, v) {
		return nil
	}

	s := sourceOfVolume(in, v)
	s.SizeMiB = v.SizeMiB
	s.slots = 1 + v.PromisedMiB()/mibPerSlot // larger results take more of the backup queue's capacity

	// Keep the first reason why the results can't be read now.
	if s.IsReadable() {
		s.whyUnreadable = whyVolumeIsBusy(in, v)
	}
	trimPending := v.TrimIndex != 0
	if s.IsReadable() && trimPending {
		s.whyUnreadable = "the node is freeing up space on the volume"
	}
	return s
}

// dueAt makes the results due as soon as the job's volume is idle. It returns the zero time if they don't need a backup
// or can't get one now.
func (resultsKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	upToDate := last != nil && !last.IsOutdated
	if upToDate || backupSettings(in).Interval() == 0 {
		return time.Time{}
	}

	v := volumes.Get(in, "id", s.ID)
	if !v.OnDisk || isInteractive(in, v) || whyVolumeIsBusy(in, v) != "" {
		return time.Time{}
	}
	return idleSince(v)
}

func (resultsKind) all(in memdb.Reader, isWanted func(string) bool) iter.Seq[string] {
	return withResults(in, memdb.ScanByID(volumes, in, "workspace", isWanted))
}

func (resultsKind) changed(v, since View) iter.Seq[string] {
	return withResults(v, memdb.WrittenSince(volumes, v, since))
}

// overdue returns the volumes whose results have waited longest for a backup, up to MaxLateBackups.
func (resultsKind) overdue(in memdb.Reader) iter.Seq[string] {
	left := MaxLateBackups
	oldest := takeWhile(unsavedResults.Scan(in, "id"), func(*unsaved) bool {
		left--
		return left >= 0
	})
	return mapToIDs(oldest, func(u *unsaved) string { return u.volume })
}

// withResults returns the IDs of the candidates for which hasResults is true.
func withResults(in memdb.Reader, candidates iter.Seq[*model.Volume]) iter.Seq[string] {
	return mapToIDs(memdb.Filter(candidates, func(v *model.Volume) bool { return hasResults(in, v) }), volumeID)
}

// hasResults reports whether the results on a volume should have a backup, or already have one.
func hasResults(in memdb.Reader, v *model.Volume) bool {
	if !isBackupForBrowsing(v) && IsVolumeOfJob(in, v) {
		return true
	}
	return memdb.First(backupsOf(in, ResultsOf(v.ID))) != nil
}

// IsVolumeOfJob reports whether a volume was created for a job, or belongs to a job now.
func IsVolumeOfJob(in memdb.Reader, v *model.Volume) bool {
	if v.Job != "" {
		return true
	}
	inst := instances.Get(in, "id", v.Instance)
	return inst != nil && inst.Kind == model.KindJob
}

// isInteractive reports whether a volume is attached to an instance that isn't a job.
func isInteractive(in memdb.Reader, v *model.Volume) bool {
	return !v.Detached && !IsVolumeOfJob(in, v)
}

// hasOnlyBackupOfResults reports whether a volume's results have a backup that's newer than any of the whole volume.
func hasOnlyBackupOfResults(in memdb.Reader, v *model.Volume) bool {
	saved := BackupToRead(in, ResultsOf(v.ID))
	whole := LastBackup(in, v.ID)
	return saved != nil && (whole == nil || whole.CreatedAt.Before(saved.CreatedAt))
}

// SavedResults returns the backup of a volume's results, or nil if there is none that the volume's owner can read.
func (v View) SavedResults(volume *model.Volume) *model.Backup {
	b := BackupToRead(v, ResultsOf(volume.ID))
	if b == nil || volume.IsErased() {
		return nil
	}

	if !b.IsWithdrawn {
		return b
	}

	// A withdrawn backup is from before the volume was transferred to its current owner. That owner can only read it if
	// the volume itself was lost, and isn't being deleted.
	if isLostOrFenced(v, volume) && !volume.Purging {
		return b
	}
	return nil
}

// OutdateBackups records that a user is copying files to a volume outside of a run, so both the volume and its results
// need new backups.
type OutdateBackups struct {
	Volume string `cbor:"1,keyasint"`
}

func (c *OutdateBackups) apply(t *entryTx) error {
	// A volume counts as changed if it became idle after its last backup, so restart its idle time.
	if v := volumes.Get(t, "id", c.Volume); v != nil && !mayBeInUse(v) {
		updated := *v
		updated.IdleSince = t.at
		t.volumes.put(&updated)
	}
	t.volumes.forgetEmpty(c.Volume)
	t.outdateResults(c.Volume)
	return nil
}

// outdateResults records that a volume's results may change from now on. Their backups are kept until new ones replace
// them, except for empty backups, which aren't worth keeping.
func (t *entryTx) outdateResults(volume string) {
	for b := range backupsOf(t, ResultsOf(volume)) {
		if !b.HasData() {
			t.deleteBackup(b)
			continue
		}
		outdated := *b
		outdated.IsOutdated = true
		backups.Put(t, &outdated)
	}
}

// withdrawResults is called when a volume is transferred. It hides the outdated backups of the volume's results from
// the new owner, because they may contain files that the previous owner deleted. Up-to-date backups go to the new
// owner.
func (t *entryTx) withdrawResults(v *model.Volume) {
	for b := range backupsOf(t, ResultsOf(v.ID)) {
		updated := *b
		updated.IsWithdrawn = b.IsOutdated
		if !updated.IsWithdrawn {
			updated.Owner = v.Owner
		}
		backups.Put(t, &updated)
	}
}

// unsavedResults lists the idle job volumes whose results have no up-to-date backup, not even one in progress, oldest
// first.
var unsavedResults = memdb.NewTable("unsaved", func(u *unsaved) []byte {
	return memdb.Key(uint64(max(0, u.since)), u.volume) // #nosec G115 -- not negative
})

// unsaved is a row in unsavedResults.
type unsaved struct {
	since  int64 // when the volume became idle, in Unix microseconds
	volume string
}

func unsavedOf(v *model.Volume) *unsaved {
	return &unsaved{since: idleSince(v).UnixMicro(), volume: v.ID}
}

func idleSince(v *model.Volume) time.Time { return cmp.Or(v.IdleSince, v.UpdatedAt) }

// holdsFinalResults reports whether v is a job's volume that's on disk and no longer in use. v may be nil.
func holdsFinalResults(v *model.Volume) bool {
	return v != nil && v.Job != "" && v.OnDisk && !v.Purging && !mayBeInUse(v)
}

func lacksBackupOfResults(in memdb.Reader, v *model.Volume) bool {
	isCurrent := func(b *model.Backup) bool { return !b.IsOutdated }
	return holdsFinalResults(v) && memdb.Count(backupsOf(in, ResultsOf(v.ID)), isCurrent) == 0
}

// updateUnsavedResults updates unsavedResults after a volume or a backup of its results is written. before is nil for a
// new volume, and after is nil for a deleted one.
func updateUnsavedResults(txn *memdb.Txn, before, after *model.Volume) {
	if holdsFinalResults(before) {
		unsavedResults.Delete(txn, unsavedOf(before))
	}
	if lacksBackupOfResults(txn, after) {
		unsavedResults.Put(txn, unsavedOf(after))
	}
}
