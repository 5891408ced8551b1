package state

import (
	"strings"
	"testing"

	"berth/model"
)

// wantWarnings lets time pass, does what the leader does, and checks all notifications so far. It begins no backup.
func (w transferWorld) wantWarnings(after string, count int, text string) {
	w.t.Helper()
	w.want("clock " + after)
	for _, cmd := range new(BackupScan).All(w.store.View(), w.clock) {
		w.apply(&UpdateBackups{WarnsOwners: cmd.(*UpdateBackups).WarnsOwners}, Caller{Role: model.RoleSystem})
	}
	got := showQueue(w.store.View(), "all")
	if strings.Count(got, "[problem] your backups are overdue") != count || !strings.Contains(got, text) {
		w.t.Fatalf("after %s, want %d warnings with %q:\n%s", after, count, text, got)
	}
}

func TestOwnerHearsDailyOfBackupThatNeverBegins(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("notify all by=ann\nunreachable n2\nunreachable n3")
	w.wantWarnings("23h", 0, "")
	w.wantWarnings("3h", 1, "the volume of nb: node host-n2 is unreachable and no other node has space")
	w.wantWarnings("23h", 1, "")
	w.wantWarnings("1h", 2, "")
	w.want("reachable n2")
	w.backUp("")
	w.wantWarnings("25h", 2, "")
}

func TestSingleNodeCausesNoBackupWarning(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("notify all by=ann\nremove n2\nremove n3")
	w.wantWarnings("100h", 0, "")
}

func TestOwnerHearsOnceOfAllTasksOfArray(t *testing.T) {
	w := transferWorld{newArrayWorld(t, "\nreport n2 facts ready\nunreachable n2\nnotify all by=ann", "array=0-2")}
	for task := range 3 {
		w.start(task, task)
	}
	w.wantWarnings("26h", 1, "ann has 3 overdue backups")
	w.wantWarnings("1h", 1, "")
}

func TestOwnerHearsThatResultsHaveNoBackup(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	w.stop()
	w.play("notify all by=ann")
	w.want("clock 1h")
	w.applyDueOutputs()
	w.finishOutputs(EndBackup{Error: "no room"})
	w.wantWarnings("0s", 1, "no room")
}

func TestOwnerHearsOnceThatBackupsKeepFailing(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("notify all by=ann")
	for range 4 {
		w.backUp("Error=refused")
		w.wantWarnings("0s", 1, "refused")
	}
}

func TestOwnerHearsOfFirstFailureOfEachInstance(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("notify all by=ann\ncreate other home=/home run=z on=n1 by=ann\nreport n1 run=z:running volume=z:made")
	w.backUp("Error=refused")
	w.wantWarnings("0s", 1, "the volume of nb: refused")

	w.want("BackUpVolume ID=z")
	w.want("EndBackup by=system Error=broken ID=" + openBackupOf(w.store.View(), model.VolumeSubject("z")).ID)
	w.wantWarnings("0s", 2, "the volume of other: broken")
	w.wantWarnings("5m", 2, "")
}

func TestOwnerHearsAtOnceThatQuotaStopsBackup(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("notify all by=ann\nremove n3")
	w.backUp("StoredMiB=1500")
	w.wantWarnings("59m", 0, "")
	w.wantWarnings("1m", 1, "the volume of nb: no other node has space")
}
