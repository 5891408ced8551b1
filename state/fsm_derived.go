package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// derivedTables hold totals and reverse lookups that are computed from savedTables. Snapshots don't contain them, and
// commands never write them directly.
var derivedTables = []memdb.AnyTable{
	runCounts, usedSpaces, storageSums, dependencyLinks, statusCounts, unsavedResults, backupUses, blobLinks,
}

// updateDerived updates derivedTables after a write has replaced oldRow with newRow. oldRow is nil for an insert, and
// newRow is nil for a delete. If the row now takes more of a metadata quota, updateDerived returns its new usage for
// the caller to check (see updateSpace).
func updateDerived(txn *memdb.Txn, oldRow, newRow any) (grown spaceUse) {
	updateStorageSums(txn, oldRow, newRow)
	updateStatusCounts(txn, oldRow, newRow)

	// The other tables depend on the row's type, which either version of the row can tell.
	switch written := cmp.Or(newRow, oldRow).(type) {
	case *model.Run:
		updateRunCounts(txn, rowAs[model.Run](oldRow), rowAs[model.Run](newRow))
	case *model.Instance:
		// Instance.After lists the instance's dependencies. An empty instance stands in for a missing row.
		before := cmp.Or(rowAs[model.Instance](oldRow), &noInstance)
		after := cmp.Or(rowAs[model.Instance](newRow), &noInstance)
		updateLinks(txn, written.ID, before.After, after.After)
	case *model.Volume:
		updateUnsavedResults(txn, rowAs[model.Volume](oldRow), rowAs[model.Volume](newRow))
	case *model.ImageName:
		updateBlobLinks(txn, rowAs[model.ImageName](oldRow), rowAs[model.ImageName](newRow))
	case *outcome:
		addSpace(txn, wordedSpaceOf(rowAs[outcome](oldRow)), -1)
		addSpace(txn, wordedSpaceOf(rowAs[outcome](newRow)), 1)
	case *model.Backup:
		// Subtract the old row from the totals, and add the new one.
		addBackupUse(txn, rowAs[model.Backup](oldRow), -1)
		addBackupUse(txn, rowAs[model.Backup](newRow), 1)
		if written.Subject.Kind == model.SubjectResults {
			// The volume's row hasn't changed, but this backup affects whether its results count as saved.
			volume := volumes.Get(txn, "id", written.Subject.ID)
			updateUnsavedResults(txn, volume, volume)
		}
	}

	return updateSpace(txn, oldRow, newRow)
}

// rowAs converts a row to *T. It returns nil if row is nil.
func rowAs[T any](row any) *T {
	typed, _ := row.(*T)
	return typed
}

// snapshotTx loads the rows of a snapshot, and rebuilds the derived tables as it goes.
type snapshotTx struct{ *memdb.Txn }

// PutRow implements memdb.Writer.
func (t snapshotTx) PutRow(table memdb.AnyTable, row any) (oldRow any) {
	oldRow = t.Txn.PutRow(table, row)
	updateDerived(t.Txn, oldRow, row)
	return oldRow
}

// restoreAssignedTimes copies each run's assignment time to its billing meter. Snapshots store it only in the run.
func restoreAssignedTimes(txn *memdb.Txn) {
	billing.SetAssignedTimes(txn, func(run string) time.Time {
		if r := runs.Get(txn, "id", run); r != nil {
			return r.Times.Assigned
		}
		return time.Time{}
	})
}
