package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// unsavedResults has the idle volumes of jobs whose results have no backup, not even a begun one, oldest first.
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
	return holdsFinalResults(v) && memdb.Count(backupsOfOutput(in, ResultsOf(v.ID)), func(c *model.OutputBackup) bool { return !c.IsOutdated }) == 0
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

func areResultsDue(in memdb.Reader, v *model.Volume, now time.Time) bool {
	interval := backupSettings(in).Interval()
	return interval != 0 && !now.Before(idleSince(v).Add(interval))
}

// whyResultsAreLate says why the backup of a job's results hasn't even begun for a whole interval; empty: it has, or isn't due.
func whyResultsAreLate(in memdb.Reader, v *model.Volume, now time.Time) string {
	if !lacksBackupOfResults(in, v) || !areResultsDue(in, v, now) {
		return ""
	}
	return "its results have no backup: " + cmp.Or(whySourceIsUnusable(in, v), "no other node takes backups, or its own node is behind (berth admin node ls)")
}

// BackedUpVolumes returns the volumes that get regular backups. CountBackup counts no others.
func (v View) BackedUpVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "backed-up") }

// MaxLateResults limits the volumes of ended jobs in LateVolumes. When a cluster gets its first store, all jobs are late.
const MaxLateResults = 1000

// LateVolumes returns the volumes for which WhyBackupIsLate has a reason, oldest first; none if the cluster can't store backups.
func (v View) LateVolumes(now time.Time) []*model.Volume {
	if !v.CanStoreBackups() {
		return nil
	}
	late := slices.Collect(memdb.Filter(v.BackedUpVolumes(), func(x *model.Volume) bool { return v.WhyBackupIsLate(x, now) != "" }))
	most := len(late) + MaxLateResults
	for u := range unsavedResults.Scan(v, "id") {
		x := v.Volume(u.volume)
		if !areResultsDue(v, x, now) || len(late) == most {
			break
		}
		late = append(late, x)
	}
	slices.SortFunc(late, func(a, b *model.Volume) int { return cmp.Compare(a.ID, b.ID) })
	return late
}
