package state

import (
	"testing"

	"berth/model"
)

func (w transferWorld) reportOutputs(volume string, outputs model.Outputs) {
	w.t.Helper()
	report := model.Report{Node: "n1", Stamp: w.store.View().Node("n1").Stamp}
	report.Volumes = []model.VolumeReport{{ID: volume, Outputs: &outputs}}
	if err := w.apply(&Report{report}, Caller{Principal: "n1", Role: model.RoleNode}).Err; err != nil {
		w.t.Fatal(err)
	}
}

// newCollectedWorld has ann's ended job nb on n1, whose collected results have a backup on n2, the only target.
func newCollectedWorld(t *testing.T) transferWorld {
	w := newTransferWorld(t, "kind=job")
	w.want("cordon n3")
	w.reportOutputs("v", model.Outputs{HasCollected: true})
	w.stop()
	w.wantOutputs("log open n2, results open n2")
	w.finishOutputs(savedData)
	return w
}

// failResultsOf ends another job of a user, and lets the backup of its results fail for lack of space.
func (w transferWorld) failResultsOf(owner string) {
	w.play("create other kind=job home=/home storage=100 run=o on=n1 by=" + owner)
	w.play("report n1 run=o:running volume=o:made\nstop other\nreport n1 run=o:stopped volume=o:idle/10")
	w.applyDueOutputs()
	w.endBackupOf(ResultsOf("o"), EndBackup{Error: "full", IsNoRoom: true})
}

func (w transferWorld) endBackupOf(subject model.Subject, end EndBackup) {
	end.ID = openBackupOf(w.store.View(), subject).ID
	w.apply(&end, Caller{Role: model.RoleSystem})
}

func (w transferWorld) hasCollectedBackup() bool {
	return BackupToRead(w.store.View(), ResultsOf("v")) != nil
}

func TestCollectedResultsHaveTheSmallestQuota(t *testing.T) {
	w := newCollectedWorld(t)
	for collected, want := range map[bool]int64{false: 730, true: 365} {
		b := &model.Backup{Subject: ResultsOf("x"), Owner: "ann", IsCollected: collected}
		expectEqual(t, "space", SpaceForBackup(w.store.View(), b, "n2"), want)
	}
}

func TestCollectedResultsGiveWayToTheOwnersOthers(t *testing.T) {
	w := newCollectedWorld(t)
	w.failResultsOf("ann")
	expectEqual(t, "the collected results have a backup", w.hasCollectedBackup(), false)

	// They don't take the space back before the other backup has had its turn.
	w.want("clock 1h")
	w.applyDueOutputs()
	expectEqual(t, "they start again at once", openBackupOf(w.store.View(), ResultsOf("v")) != nil, false)

	w.endBackupOf(ResultsOf("o"), savedData)
	w.applyDueOutputs()
	expectEqual(t, "they start again afterward", openBackupOf(w.store.View(), ResultsOf("v")) != nil, true)
}

func TestOnlyInstancesEvictTheCollectedResultsOfOthers(t *testing.T) {
	w := newCollectedWorld(t)
	w.failResultsOf("bob")
	expectEqual(t, "backup after a colleague's results", w.hasCollectedBackup(), true)

	w.play("create box home=/home storage=100 run=b on=n1 by=bob\nreport n1 run=b:running volume=b:made")
	w.want("BackUpVolume by=bob ID=b", "] ok")
	w.endBackupOf(model.VolumeSubject("b"), EndBackup{Error: "full", IsNoRoom: true})
	expectEqual(t, "backup after a colleague's volume", w.hasCollectedBackup(), false)
	expectEqual(t, "running jobs lose their backups too", isTargetOutOfSpace(w.store.View(), "n2"), false)
}

func TestOnlyCopyOfCollectedResultsIsNeverEvicted(t *testing.T) {
	w := newCollectedWorld(t)
	w.want("report n1 volume=v:gone")
	w.failResultsOf("ann")
	expectEqual(t, "backup", w.hasCollectedBackup(), true)
}
