package state

import (
	"testing"

	"berth/model"
)

func TestScheduleOfBackups(t *testing.T) {
	w := newTransferWorld(t, "")
	w.wantDue("50m", "")
	w.wantDue("10m", "backup")
	first := w.backUp("")
	w.wantDue("59m", "")
	w.wantDue("1m", "backup")
	w.want("clock 23h")
	w.backUp("StoredMiB=5")
	w.stop()
	w.wantDue("4m", "")
	w.wantDue("1m", "backup")
	w.backUp("Error=refused")
	w.wantDue("9m", "")
	w.wantDue("25h", "backup")
	expectEqual(t, "late", w.store.View().WhyBackupIsLate(w.volume(), w.clock), "refused")
	last := w.backUp("StoredMiB=5")
	w.apply(w.wantDue("144h", "delete")[0], Caller{Role: model.RoleSystem})
	w.want("ForgetBackup FreedMiB=2 by=system ID=" + first)
	expectEqual(t, "stored", StorageOn(w.store.View(), "n2").BackupsMiB, 58)
	w.want("unreachable n1")
	w.wantDue("1000h", "")
	w.want("reachable n1")
	w.apply(w.wantDue("0s", "delete")[0], Caller{Role: model.RoleSystem})
	expectEqual(t, "last backup", LastBackup(w.store.View(), "v").ID, last)

	w.want("MoveVolume ID=v Node=n2") // to its backup node
	w.endMove("")
	w.wantDue("0s", "backup")
	id := w.backUp("")
	expectEqual(t, "target", w.store.View().Backup(id).Target, "n1")
	w.play("delete nb\nRemoveVolume ID=v Purge=true")
	w.wantDue("0s", "delete delete")
}

func TestBackupNeedsRoomAndAnIntactBase(t *testing.T) {
	w := newTransferWorld(t, "")
	w.backUp("StoredMiB=1501")
	expectEqual(t, "failure", BackupFailure(w.store.View(), w.volume().Subject()).Message, "node host-n2 has only 1.5 GiB left for backups")
	id := w.backUp("")
	w.want("BackUpVolume ID=v")
	w.want("RemoveBackup ID="+id, "is in use")
	w.want("MarkBackupDamaged Problem=changed by=system ID="+id, "is corrupt (changed)")
	w.apply(w.wantDue("10m", "backup")[0], Caller{Role: model.RoleSystem})
	expectEqual(t, "base", openBackupOf(w.store.View(), model.VolumeSubject("v")).Base, "")
	for range maxBackups - 3 {
		w.backUp("StoredMiB=1")
	}
	w.want("BackUpVolume ID=v", "backup limit reached (32)")
}

func TestBackupsOutliveTheirHost(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	id := w.backUp("")
	w.want("remove n1 lose-volumes")
	w.want("start nb run=r2 on=n2", "berth volume restore nb --start")
	w.want("remove n2", "the only copy of the volume of nb")
	w.want("delete nb")
	w.wantDue("240h", "")
	clone := "create clone home=/home run=c on=n3 volume=" + id
	w.want(clone+" storage=1000 by=bob", "denied")
	w.want(clone+" storage=1000", "ann's instances")
	w.want(clone+" storage=999 by=ann", "can't shrink")
	w.want(clone+" storage=1000 by=ann", "restore of volume")
	w.want("RemoveVolume ID=v Purge=true")
	w.wantDue("0s", "")
	w.endMove("")
	w.wantDue("0s", "backup delete") // the restored volume needs its own backup at once
}
