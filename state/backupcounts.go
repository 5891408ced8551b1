package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// CountBackup adds a volume to the counts, unless it is a volume that needs no backup, such as that of an ended job.
func (v View) CountBackup(counts *model.BackupCounts, volume *model.Volume) {
	switch last := LastBackup(v, volume.ID); {
	case !volume.OnDisk || volume.Purging || volume.ShowsBackup != "" || volume.Job != "" && backupDueAt(v, volume).IsZero():
	case last == nil:
		counts.Missing++
	case !HasChangedSince(volume, last):
		counts.Current++
	default:
		if counts.Changed++; counts.Changed == 1 || last.CreatedAt.Before(counts.OldestAt) {
			counts.OldestAt = last.CreatedAt
		}
	}
}

const maxBackupsLeft = 1000

// CountBackupsLeft returns the number of backups that the drain of a node still causes: for the outputs on the node, and to
// replace the backups that it keeps. Backups that have failed or are impossible don't count, so the number reaches 0.
// It stops counting at about maxBackupsLeft.
func (v View) CountBackupsLeft(node string, now time.Time) (count int) {
	for c := range backups.Scan(v, "target", node) {
		x := v.Volume(c.Volume)
		if x != nil && x.BackupFailure == nil && newestBackup(v, x.ID, isComplete) == c && !backupDueAt(v, x).IsZero() {
			if _, why := planBackup(v, x); why == "" {
				count++
			}
		}
	}
	planner := newOutputPlanner(v, now)
	for o := range takeWhile(unsafeOutputs(v, node), func(model.Output) bool { return count < maxBackupsLeft }) {
		source, saved := FindOutputSource(v, o, now), SavedOutput(v, o)
		if source != nil && (source.Node == node || saved != nil && saved.Target == node) {
			if next, _ := planner.findMissingBackup(o, source); next != nil && next.Failure == nil {
				count++
			}
		}
	}
	return count
}

// unsafeOutputs returns the outputs that may need a backup for the drain of a node, each once. It reads no job whose
// outputs have good backups on other nodes.
func unsafeOutputs(v View, node string) iter.Seq[model.Output] {
	isUnsafe := func(c *model.OutputBackup) bool {
		return c == nil || c.IsOutdated || c.IsDamaged || !isStoreSafe(v, c.Target, node) || !isStoreReachable(v, c.Target)
	}
	lacksSafeBackup := func(o model.Output) bool {
		return isUnsafe(memdb.First(memdb.Filter(backupsOfOutput(v, o), func(c *model.OutputBackup) bool { return c.Phase == model.BackupComplete })))
	}
	return eachOnce(outputsOf(v,
		runs.ScanByID(v, "held", func(id string) bool { return lacksSafeBackup(LogOf(id)) }),
		volumes.ScanByID(v, "workspace", func(id string) bool { return lacksSafeBackup(ResultsOf(id)) }),
		memdb.Filter(v.OutputBackups(), func(c *model.OutputBackup) bool { return c.Phase != model.BackupComplete || isUnsafe(c) })))
}
