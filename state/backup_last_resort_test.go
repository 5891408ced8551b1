package state

import (
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// stoppedWithBackup returns a world in which nb is stopped, and has a backup on n2.
func stoppedWithBackup(t *testing.T) (w transferWorld, id string) {
	w = newTransferWorld(t, "")
	w.stop()
	return w, w.backUp("")
}

func TestRestoredClusterKeepsBackupsOfLostVolumes(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	w.play("save\nstart nb fresh run=r2 on=n1\nreport n1 run=r2:running volume=r2:made")
	w.stop()
	id := w.backUp("")
	w.play("remove n1 lose-volumes\nrestore-saved")
	w.wantDue("0s", "")
	w.want("create clone home=/home storage=1000 by=ann volume="+id, "] ok")
}

func TestOutdatedBackupIsNeverCurrent(t *testing.T) {
	for _, event := range []string{"report n1 volume=v:idle/100\nrestore-saved", "restore-saved", "MoveVolume ID=v Node=n3"} {
		w, id := stoppedWithBackup(t)
		w.play("save\nstart nb run=r2 on=n1\nstop nb\nreport n1 run=r2:stopped\n" + event)
		if w.volume().IsMoving() {
			w.endMove("")
		}
		expectEqual(t, event, HasChangedSince(w.volume(), w.store.View().Backup(id)), true)
	}
}

func TestDeadOrFailingBackupNodeIsReplaced(t *testing.T) {
	tier.Invariant(t)
	w, _ := stoppedWithBackup(t)
	w.want("unreachable n2")
	w.wantDue("23h", "")
	w.wantDue("1h", "backup")
	w.want("reachable n2")
	for _, target := range []string{"n2", "n2", "n3"} {
		id := w.backUp("Error=refused")
		expectEqual(t, "target", w.store.View().Backup(id).Target, target)
	}
}

func TestBackupNodeOfTheOnlyFilesStays(t *testing.T) {
	w, id := stoppedWithBackup(t)
	w.want("create clone home=/home storage=1000 by=ann volume=" + id)
	w.want("remove n2", "the only copy of the volume of nb")
	w.play("delete clone\ncordon n2")
	w.backUp("")
	w.want("MoveVolume ID=v Node=n3") // to its new backup node
	w.endMove("")
	w.wantDue("200h", "backup")
	w.want("unreachable n3")
	w.want("remove n2", "the only copy of the volume of nb")
}

func TestBucketWithTheOnlyFilesStays(t *testing.T) {
	w := newTransferWorld(t, "")
	isAccepted := func(url string) bool {
		return w.apply(&UpdateCluster{Bucket: &model.Bucket{URL: url}}, boundaryAdmin).Err == nil
	}
	expectEqual(t, "with a password", isAccepted("https://a:b@one/lab"), false)
	isAccepted("https://one/lab")
	id := w.backUp("")
	w.want("unreachable n1")
	expectEqual(t, "no bucket", isAccepted(""), false)
	expectEqual(t, "another server", isAccepted("https://two/lab") && w.store.View().Backup(id) != nil, true)
	w.want("reachable n1")
	expectEqual(t, "another bucket", isAccepted("https://two/other") && w.store.View().Backup(id) == nil, true)
}

func TestNewBackupDiskNamesWhatOnlyTheOldOneHas(t *testing.T) {
	w := newTransferWorld(t, "")
	takeOver := func(claim string) string {
		disk := &model.Bucket{URL: "/mnt/backup", Claim: model.BucketClaim{ID: claim}}
		return w.apply(&UpdateCluster{Bucket: disk}, boundaryAdmin).Notice
	}
	takeOver("first")
	w.backUp("")
	expectEqual(t, "notice while the original exists", takeOver("second"), "")

	w.want("unreachable n1")
	if notice := takeOver("third"); !strings.Contains(notice, "the only copy of the volume of nb") {
		t.Errorf("the notice is %q", notice)
	}
}

func TestVolumeThatIsSetAsideKeepsTheLongerTime(t *testing.T) {
	for policy, want := range map[string]string{"delete": "retain:45", "retain:365": "retain:365"} {
		w := newTransferWorld(t, "policy="+policy)
		w.stop()
		w.backUp("")
		w.play("remove n1 lose-volumes\nstart nb fresh run=r2")
		w.wantDue("0s", "")
		expectEqual(t, "policy", w.store.View().Volume("v").Policy, want)
	}
}

func TestHandOverLeavesABackupForTheLossOfTheHost(t *testing.T) {
	for _, loss := range []string{"fence n1", "remove n1 lose-volumes"} {
		w := newTransferWorld(t, "")
		id := w.backUp("")
		w.stop()
		w.want("TransferInstance ID=nb To=bob NewID=given")
		w.wantDue("0s", "backup")
		w.want("unreachable n1")
		w.want("RestoreVolume Instance=given by=bob Backup="+id, "not_found: backup")
		w.want(loss)
		w.want("RestoreVolume Instance=given by=bob Backup="+id, "] ok")
	}
}

func TestBackupsOfOneVolumeLeaveRoomForOthers(t *testing.T) {
	w, _ := stoppedWithBackup(t)
	w.play("create other home=/home run=o on=n1 by=bob\nreport n1 run=o:running volume=o:made\nBackUpVolume ID=v")
	w.wantDue("1h", "backup")
	last := w.backUp("StoredMiB=1400")
	w.wantDue("24h", "backup delete")
	w.want("MarkBackupDamaged by=system ID=" + last)
	w.apply(w.wantDue("0s", "backup delete")[0], Caller{Role: model.RoleSystem})
	expectEqual(t, "the damaged backup", w.store.View().Backup(last).Phase, model.BackupDeleting)
}

func TestRemovedBackupIsClosed(t *testing.T) {
	w, id := stoppedWithBackup(t)
	w.want("ShowBackup ID=" + id)
	w.endMove("")
	w.want("RemoveBackup ID="+id, "volume.purging")
}

func TestVolumeThatReservesAWholeNodeStopsNoBackup(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("cordon n3")
	w.want("create empty home=/home storage=10000 run=e on=n2 by=bob", "run.assigned")
	id := w.backUp("StoredMiB=1111")
	expectEqual(t, "usable", w.store.View().Backup(id).IsUsable(), true)
	w.wantStorage(1000, 10000)
	w.want("BackUpVolume ID=v", "no other node has space") // the reserve is used up
}

// Each person gets three quarters of what the others have left, for all kinds together.
func TestOneQuotaForEachPerson(t *testing.T) {
	w := newTransferWorld(t, "")
	w.backUp("StoredMiB=1200")
	for _, c := range []struct {
		owner   string
		subject model.Subject
		want    int64
	}{
		{"ann", model.VolumeSubject("x"), 300}, {"ann", UploadOf("x"), 300}, {"bob", model.VolumeSubject("x"), 600}, {"bob", LogOf("x"), 600},
	} {
		expectEqual(t, c.owner+" "+string(c.subject.Kind), SpaceForBackup(w.store.View(), &model.Backup{Subject: c.subject, Owner: c.owner}, "n2"), c.want)
	}
	expectEqual(t, "images in an empty target", SpaceForBackup(w.store.View(), &model.Backup{Subject: model.Subject{Kind: model.SubjectBlob}}, "n3"), 675)
}

func TestWriteToAStoppedVolumeOutdatesItsBackup(t *testing.T) {
	w, id := stoppedWithBackup(t)
	w.want("OutdateBackups by=system Volume=v")
	w.want("TransferInstance ID=nb To=bob NewID=given", "] ok")
	w.want("ShowBackup by=bob ID="+id, "not_found: backup")
}

// After an accidental rm -r, the backup that follows the stop must not push out the one with the files.
func TestFullQuotaKeepsYesterdaysBackup(t *testing.T) {
	w := newTransferWorld(t, "")
	yesterday := w.backUp("StoredMiB=1400")
	w.want("clock 24h")
	today := w.backUp("StoredMiB=5")
	w.stop()
	wiped := w.backUp("StoredMiB=1")
	wantDeleted := func(after, id string) {
		t.Helper()
		w.apply(w.wantDue(after, "delete")[0], Caller{Role: model.RoleSystem})
		expectEqual(t, "phase after "+after, w.store.View().Backup(id).Phase, model.BackupDeleting)
		w.want("ForgetBackup by=system ID=" + id)
	}
	wantDeleted("0s", today)
	w.wantDue("23h", "")
	wantDeleted("1h", yesterday)
	expectEqual(t, "the last backup", LastBackup(w.store.View(), "v").ID, wiped)
}

// A transferred volume's only backup stays until the new owner has one, so it can't make room.
func TestWithdrawnBackupDoesNotBlockEviction(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("cordon n3\ncreate big home=/home run=o on=n1 by=ann\nreport n1 run=o:running volume=o:made")
	w.want("BackUpVolume by=ann ID=o", "] ok")
	large := openBackupOf(w.store.View(), model.VolumeSubject("o")).ID
	w.want("EndBackup Head=s DataMiB=100 by=system StoredMiB=1400 ID=" + large)
	w.play("stop big\nreport n1 run=o:stopped volume=o:idle/100")
	w.want("TransferInstance ID=big To=bob NewID=given", "] ok")
	expectEqual(t, "withdrawn", w.store.View().Backup(large).IsWithdrawn, true)

	w.backUp("StoredMiB=5")
	spare := w.backUp("StoredMiB=5")
	w.backUp("StoredMiB=5")
	view := w.store.View()
	expectEqual(t, "the withdrawn backup expires", isBackupExpired(view, view.Backup(large), w.clock), false)
	expectEqual(t, "the spare backup expires", isBackupExpired(view, view.Backup(spare), w.clock), true)
}
