package state

import (
	"testing"

	"berth/model"
)

// transferredWithBackups returns ann's two backups of a volume that now belongs to bob. The second equals the volume.
func transferredWithBackups(t *testing.T) (w transferWorld, older, current string) {
	w = newTransferWorld(t, "")
	older = w.backUp("")
	w.want("clock 24h")
	w.stop()
	current = w.backUp("")
	w.want("TransferInstance ID=nb To=bob NewID=given", "] ok")
	return w, older, current
}

func TestOlderBackupStaysWithItsOwnerUntilItExpires(t *testing.T) {
	w, older, current := transferredWithBackups(t)
	expectEqual(t, "who pays for the older backup", w.store.View().Backup(older).Owner, "ann")
	expectEqual(t, "who pays for the current backup", w.store.View().Backup(current).Owner, "bob")

	w.want("RemoveBackup by=bob ID="+older, "not_found: backup")
	w.want("RestoreVolume Instance=given Backup="+older, "can only be restored to ann's instances")
	w.wantDue("167h", "")
	w.apply(w.wantDue("1h", "delete")[0], Caller{Role: model.RoleSystem})
	expectEqual(t, "the older backup", w.store.View().Backup(older).Phase, model.BackupDeleting)
	expectEqual(t, "the current backup", w.store.View().Backup(current).Phase, model.BackupComplete)
}

func TestOlderBackupSurvivesFurtherTransfers(t *testing.T) {
	w, older, _ := transferredWithBackups(t)
	w.play("member w0 carl\nTransferInstance ID=given To=carl NewID=third")
	w.want("ShowBackup by=bob ID="+older, "not_found: backup")
	w.want("ShowBackup by=carl ID="+older, "not_found: backup")
	w.want("ShowBackup by=ann ID="+older, "] ok")

	w.want("TransferInstance ID=third To=ann NewID=back", "] ok")
	expectEqual(t, "backups after the volume is back", countRows(w.store.View().Backups("v")), 2)
}

// The last backup before a transfer is the new owner's last resort. An older one may have a token that ann has deleted.
func TestSupersededBackupIsNeverOffered(t *testing.T) {
	w, older, current := transferredWithBackups(t)
	w.play("RemoveBackup ID=" + current + "\nunreachable n1\nfence n1")
	w.want("ShowBackup by=bob ID="+older, "not_found: backup")
}

func TestCopyOfOlderBackupStaysWithItsOwner(t *testing.T) {
	w, older, _ := transferredWithBackups(t)
	view := w.store.View()
	copied, why := newBackupPlanner(view, w.clock).planBackup(FindSource(view, model.VolumeSubject("v"), w.clock), view.Backup(older))
	if copied == nil || !copied.IsWithdrawn || copied.Owner != "ann" {
		t.Errorf("the copy is %+v (%s)", copied, why)
	}
}
