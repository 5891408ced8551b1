package state

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
)

// finishBackups does what is due for volumes, and ends the open backups of some of them.
func (w transferWorld) finishBackups(end EndBackup, volumes ...string) {
	w.t.Helper()
	w.applyDueBackups(model.Subject.IsDisk)
	for _, id := range volumes {
		open := openBackupOf(w.store.View(), model.VolumeSubject(id))
		if open == nil {
			w.t.Fatalf("volume %s has no open backup", id)
		}
		end.ID = open.ID
		w.apply(&end, Caller{Role: model.RoleSystem})
	}
}

func (w transferWorld) startsFrom(instance string) string {
	return w.store.View().Instance(instance).FromBackup
}

func TestJobResumesFromItsBackup(t *testing.T) {
	for _, loss := range []string{"unreachable n1\nfence n1", "unreachable n1\nfence n1\nremove n1 lose-volumes", "unreachable n1\nRestoreNode Node=n1"} {
		w := newTransferWorld(t, "kind=job restart=on-loss")
		w.wantDue("50m", "")
		w.wantDue("10m", "backup")
		w.finishBackups(savedData, "v")
		saved := LastBackup(w.store.View(), "v").ID
		w.play(loss)
		w.want("place "+w.run().ID+"@n3", "about to resume from backup")
		w.want("tick", "instance.restored")
		w.want("place "+w.run().ID+"@n3", "restore of volume")
		expectEqual(t, "restored backup", w.volume().Incoming.Backup, saved)

		// The second node is lost before the new volume has a backup.
		w.endMove("")
		w.play("report n3 run=" + w.run().ID + ":running\nunreachable n3\nfence n3\ntick")
		expectEqual(t, "second resume", w.startsFrom("nb"), saved)
	}
}

func TestJobKeepsOneBackupUntilItSucceeds(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	for range 2 {
		w.want("clock 1h")
		w.finishBackups(savedData, "v")
	}
	w.apply(w.wantDue("0s", "delete")[0], Caller{Role: model.RoleSystem})
	w.want("report n1 run=v:succeeded volume=v:idle/100")
	w.wantDue("0s", "")
	w.applyDueOutputs()
	w.finishOutputs(savedData)
	w.wantDue("0s", "delete")
}

func TestJobBackupsGiveWayToInstances(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	w.play("cordon n3\nclock 1h")
	w.finishBackups(savedData, "v")
	w.play("create box home=/home storage=1000 run=b on=n1 by=bob\nreport n1 run=b:running volume=b:made")
	backUpBox := func(end EndBackup) {
		w.want("BackUpVolume ID=b")
		w.finishBackups(end, "b")
	}
	backUpBox(EndBackup{Error: "the connection is broken"})
	w.wantDue("0s", "")
	backUpBox(EndBackup{Head: "h", StoredMiB: 1500}) // it would fit without the job's backup
	w.apply(w.wantDue("0s", "delete")[0], Caller{Role: model.RoleSystem})
	w.wantDue("0s", "")
	for _, b := range w.store.View().BackupsToDelete() {
		w.want("ForgetBackup by=system FreedMiB=10 ID=" + b.ID)
	}
	backUpBox(EndBackup{Head: "h", StoredMiB: 1500})
	expectEqual(t, "the instance has a backup", LastBackup(w.store.View(), "b") != nil, true)
}

// newGangWorld has the running gang g with the volumes g0 on n1 and g1 on n2, and a bucket. It returns the ids of the ranks.
func newGangWorld(t *testing.T) (w transferWorld, ranks []string) {
	w = newTransferWorld(t, "")
	w.stop()
	w.apply(&UpdateCluster{Bucket: &model.Bucket{URL: "https://one/lab"}}, boundaryAdmin)
	w.backUp("")
	w.want("gang g kind=job members=2 run=g home=/home storage=1000 restart=on-loss by=ann", "] ok")
	w.play("place g0@n1 g1@n2\nreport n1 run=g0:running volume=g0:made\nreport n2 run=g1:running volume=g1:made")
	ranks = []string{"g-0", "g-1"}
	return w, ranks
}

func TestGangResumesOnlyFromASet(t *testing.T) {
	for name, c := range map[string]struct {
		endSecond func(transferWorld)
		resumes   bool
	}{
		"together":  {func(w transferWorld) { w.want("clock 59s"); w.finishBackups(savedData, "g1") }, true},
		"far apart": {func(w transferWorld) { w.want("clock 60s"); w.finishBackups(savedData, "g1") }, false},
		"captured together, but slow to send": {func(w transferWorld) {
			w.want("clock 4m")
			w.finishBackups(EndBackup{Head: "f", StoredMiB: 10, AgeMS: (4 * time.Minute).Milliseconds()}, "g1")
		}, true},
		"ended together, but captured far apart": {func(w transferWorld) {
			w.finishBackups(EndBackup{Head: "f", StoredMiB: 10, AgeMS: (2 * time.Minute).Milliseconds()}, "g1")
		}, false},
		"one failed": {func(w transferWorld) { w.finishBackups(EndBackup{Error: "e"}, "g1") }, false},
	} {
		w, ranks := newGangWorld(t)
		w.wantDue("1h", "backup backup")
		w.finishBackups(savedData, "g0")
		c.endSecond(w)
		if !c.resumes {
			w.wantDue("10m", "backup backup")
		}
		w.play("unreachable n1\nfence n1\nreport n2 run=g1:stopped volume=g1:idle/100\ntick")
		expectEqual(t, name, fmt.Sprint(w.startsFrom(ranks[0]) != "", w.startsFrom(ranks[1]) != ""), fmt.Sprint(c.resumes, c.resumes))
	}
}

func TestGangKeepsItsSetUntilTheNextOneIsComplete(t *testing.T) {
	w, ranks := newGangWorld(t)
	w.want("clock 1h")
	w.finishBackups(savedData, "g0", "g1")
	first := LastBackup(w.store.View(), "g0").ID
	w.want("clock 1h")
	w.finishBackups(savedData, "g0")
	w.wantDue("0s", "")
	w.play("unreachable n2\nfence n2\nreport n1 run=g0:stopped volume=g0:idle/100\ntick")
	expectEqual(t, "the surviving rank starts from", w.startsFrom(ranks[0]), first)
}
