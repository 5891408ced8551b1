package state

import (
	"cmp"
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// ResultsOf returns the subject for the results on a volume.
func ResultsOf(volume string) model.Subject {
	return model.Subject{Kind: model.SubjectResults, ID: volume}
}

type resultsKind struct{}

func (resultsKind) name() model.SubjectKind { return model.SubjectResults }

func (resultsKind) source(in memdb.Reader, id string, _ time.Time) *Source {
	v := volumes.Get(in, "id", id)
	if v == nil || v.IsErased() || isInteractive(in, v) && !hasOnlyBackupOfResults(in, v) {
		return nil
	}
	s := sourceOfVolume(in, v)
	s.SizeMiB, s.slots = v.SizeMiB, 1+v.PromisedMiB()/mibPerSlot
	if s.whyUnreadable = cmp.Or(s.whyUnreadable, whyVolumeIsBusy(in, v)); s.IsReadable() && v.TrimIndex != 0 {
		s.whyUnreadable = "the node is freeing up space on the volume"
	}
	return s
}

func (resultsKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	v := volumes.Get(in, "id", s.ID)
	if last != nil && !last.IsOutdated || backupSettings(in).Interval() == 0 || !v.OnDisk || isInteractive(in, v) || whyVolumeIsBusy(in, v) != "" {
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

func (resultsKind) overdue(in memdb.Reader) iter.Seq[string] {
	left := MaxLateBackups
	oldest := takeWhile(unsavedResults.Scan(in, "id"), func(*unsaved) bool { left--; return left >= 0 })
	return mapToIDs(oldest, func(u *unsaved) string { return u.volume })
}

func withResults(in memdb.Reader, some iter.Seq[*model.Volume]) iter.Seq[string] {
	return mapToIDs(memdb.Filter(some, func(v *model.Volume) bool { return hasResults(in, v) }), volumeID)
}

// hasResults reports whether the results on a volume should have a backup, or have one.
func hasResults(in memdb.Reader, v *model.Volume) bool {
	return v.ShowsBackup == "" && IsVolumeOfJob(in, v) || memdb.First(backupsOf(in, ResultsOf(v.ID))) != nil
}

// IsVolumeOfJob reports whether a volume was created for a job, or belongs to a job now.
func IsVolumeOfJob(in memdb.Reader, v *model.Volume) bool {
	if v.Job != "" {
		return true
	}
	inst := instances.Get(in, "id", v.Instance)
	return inst != nil && inst.Kind == model.KindJob
}

func isInteractive(in memdb.Reader, v *model.Volume) bool {
	return !v.Detached && !IsVolumeOfJob(in, v)
}

// hasOnlyBackupOfResults reports whether the results of a volume have a backup, and the whole volume has no newer one.
func hasOnlyBackupOfResults(in memdb.Reader, v *model.Volume) bool {
	saved := BackupToRead(in, ResultsOf(v.ID))
	whole := LastBackup(in, v.ID)
	return saved != nil && (whole == nil || whole.CreatedAt.Before(saved.CreatedAt))
}

// SavedResults returns the backup of the results on a volume that its owner may read, or nil.
func (v View) SavedResults(volume *model.Volume) *model.Backup {
	if b := BackupToRead(v, ResultsOf(volume.ID)); b != nil && !volume.IsErased() && (!b.IsWithdrawn || isLostOrFenced(v, volume) && !volume.Purging) {
		return b
	}
	return nil
}

// OutdateBackups records that a user copies files to a volume without a run, so the volume and its results need new backups.
type OutdateBackups struct {
	Volume string `cbor:"1,keyasint"`
}

func (c *OutdateBackups) apply(t *entryTx) error {
	if v := volumes.Get(t, "id", c.Volume); v != nil && v.IdleMiB != 0 {
		n := *v
		n.IdleSince = t.at
		t.volumes.put(&n)
	}
	t.outdateResults(c.Volume)
	return nil
}

// outdateResults notes that the results on a volume can change from now on.
func (t *entryTx) outdateResults(volume string) {
	for b := range backupsOf(t, ResultsOf(volume)) {
		if !b.HasData() {
			t.deleteBackup(b)
			continue
		}
		n := *b
		n.IsOutdated = true
		backups.Put(t, &n)
	}
}

// withdrawResults hides the outdated results of a volume that is transferred, because they may have files that the previous owner
// has deleted.
func (t *entryTx) withdrawResults(v *model.Volume) {
	for b := range backupsOf(t, ResultsOf(v.ID)) {
		n := *b
		n.IsWithdrawn = b.IsOutdated
		if !n.IsWithdrawn {
			n.Owner = v.Owner
		}
		backups.Put(t, &n)
	}
}

// unsavedResults has the idle volumes of jobs whose results have no backup, not even an open one, oldest first.
var unsavedResults = memdb.NewTable("unsaved", func(u *unsaved) []byte { return memdb.Key(uint64(max(0, u.since)), u.volume) }) // #nosec G115 -- not negative

type unsaved struct {
	since  int64 // µs since 1970
	volume string
}

func unsavedOf(v *model.Volume) *unsaved { return &unsaved{idleSince(v).UnixMicro(), v.ID} }

func idleSince(v *model.Volume) time.Time { return cmp.Or(v.IdleSince, v.UpdatedAt) }

func holdsFinalResults(v *model.Volume) bool {
	return v != nil && v.Job != "" && v.OnDisk && !v.Purging && v.IdleMiB != 0
}

func lacksBackupOfResults(in memdb.Reader, v *model.Volume) bool {
	return holdsFinalResults(v) && memdb.Count(backupsOf(in, ResultsOf(v.ID)), func(b *model.Backup) bool { return !b.IsOutdated }) == 0
}

// updateUnsavedResults follows a write of a volume or of a backup of its results; nil stands for no row.
func updateUnsavedResults(txn *memdb.Txn, before, after *model.Volume) {
	if holdsFinalResults(before) {
		unsavedResults.Delete(txn, unsavedOf(before))
	}
	if lacksBackupOfResults(txn, after) {
		unsavedResults.Put(txn, unsavedOf(after))
	}
}
