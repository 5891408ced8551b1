package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// lead does what the leader and the transfers do, until nothing is due. Each new backup of a volume stores storedMiB,
// and each deletion frees all that its backup stored.
func (w transferWorld) lead(storedMiB int64) {
	w.t.Helper()
	for range 50 {
		due := new(BackupScan).All(w.store.View(), w.clock)
		if len(due) == 0 {
			return
		}
		for _, cmd := range due {
			w.apply(cmd, Caller{Role: model.RoleSystem})
		}
		for _, b := range w.store.View().BackupsToDelete() {
			w.apply(&ForgetBackup{ID: b.ID, FreedMiB: b.StoredMiB}, Caller{Role: model.RoleSystem})
		}
		for _, b := range slices.Collect(w.store.View().OpenBackups()) {
			w.apply(&EndBackup{ID: b.ID, Head: "s", DataMiB: storedMiB, StoredMiB: storedMiB}, Caller{Role: model.RoleSystem})
		}
	}
	w.t.Fatal("the backups don't settle")
}

func (w transferWorld) leadFor(hours int, storedMiB int64) {
	w.t.Helper()
	for range hours {
		w.want("clock 1h")
		w.lead(storedMiB)
	}
}

// wantHistory checks that a volume has a fresh backup and one from each of some days before today.
func (w transferWorld) wantHistory(volume string, days, maxCount int) {
	w.t.Helper()
	const day = 24 * time.Hour
	all := slices.Collect(w.store.View().Backups(volume))
	if len(all) > maxCount {
		w.t.Errorf("%s has %d backups, want at most %d", volume, len(all), maxCount)
	}
	if age := w.clock.Sub(LastBackup(w.store.View(), volume).CreatedAt); age >= time.Hour {
		w.t.Errorf("the last backup of %s is %v old", volume, age)
	}
	for ago := 1; ago <= days; ago++ {
		want := w.clock.Truncate(day).AddDate(0, 0, -ago)
		if !slices.ContainsFunc(all, func(b *model.Backup) bool { return b.CreatedAt.Truncate(day).Equal(want) }) {
			w.t.Errorf("%s has no backup from %d days ago", volume, ago)
		}
	}
}

func TestNextBackupIsDueAnHourAfterTheLastEnded(t *testing.T) {
	for _, options := range []string{"", "kind=job"} {
		w := newTransferWorld(t, options)
		w.apply(w.wantDue("1h", "backup")[0], Caller{Role: model.RoleSystem})
		w.want("clock 90m")
		w.want("EndBackup Head=s by=system ID=" + openBackupOf(w.store.View(), w.volume().Subject()).ID)
		w.wantDue("59m", "")
		w.wantDue("1m", "backup")
	}
}

func TestHourlyBackupsKeepAWeekOfDailyOnes(t *testing.T) {
	w := newTransferWorld(t, "")
	w.leadFor(10*24+12, 10)
	w.wantHistory("v", 7, 11)
}

func TestHourlyBackupsKeepARequestedOne(t *testing.T) {
	w := newTransferWorld(t, "")
	w.leadFor(26, 10)
	requested := w.backUp("")

	// This request joins a scheduled backup.
	w.apply(w.wantDue("1h", "backup delete")[0], Caller{Role: model.RoleSystem})
	joined := w.backUp("")

	w.leadFor(5*24, 10)
	for _, id := range []string{requested, joined} {
		expectEqual(t, "backup "+id+" is kept", w.store.View().Backup(id) != nil, true)
	}
}

// The quota of 1500 MiB is nearly full with 20 backups, and a week of both volumes takes 18.
func TestHourlyBackupsAreFirstToFreeQuota(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("cordon n3\ncreate other home=/home run=o on=n1 by=ann\nreport n1 run=o:running volume=o:made")
	for range 10 {
		w.leadFor(24, 68)
	}
	for range 24 {
		w.leadFor(1, 68)
		w.wantHistory("v", 7, 11)
		w.wantHistory("o", 7, 11)
	}
}

// Three backups take only 80% of the quota, but a fourth doesn't fit.
func TestHourlyBackupsGiveWayToTheNextOne(t *testing.T) {
	w := newTransferWorld(t, "")
	w.want("cordon n3")
	for range 6 {
		w.leadFor(1, 400)
		w.wantHistory("v", 0, 3)
	}
}

func TestRestorePointMovesOnWhileQuotaIsFull(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play("cordon n3\ncreate big home=/home run=o on=n1 by=ann\nreport n1 run=o:running volume=o:made")
	w.play("stop big\nreport n1 run=o:stopped volume=o:idle/100\nclock 5m")
	w.lead(1400)

	w.leadFor(6*24, 1)
	for b := range w.store.View().Backups("v") {
		if age := w.clock.Sub(b.CreatedAt); age > 48*time.Hour {
			t.Errorf("the restore point is %v old", age)
		}
	}
	w.wantHistory("v", 1, 3)
}

func TestBackupsWaitForRebootOfTheirNode(t *testing.T) {
	w := newTransferWorld(t, "")
	w.leadFor(1, 10)
	w.play("clock 55m\nunreachable n2")
	w.wantDue("59m", "")
	w.wantDue("1m", "backup")
}

func TestIntervalDoesNotShortenPatienceWithNodes(t *testing.T) {
	w, _ := stoppedWithBackup(t)
	w.apply(&UpdateCluster{BackupIntervalSeconds: new(int64(3600))}, boundaryAdmin)
	w.want("unreachable n2")
	w.wantDue("23h", "")
	w.wantDue("1h", "backup")
}

func TestModelServiceGivesWayToNotebook(t *testing.T) {
	for _, models := range []string{"", "models=llama"} {
		w := newTransferWorld(t, "")
		w.want("cordon n3")
		w.want(strings.TrimSpace("create llm home=/home run=m on=n1 by=bob serve=8000 "+models), "] ok")
		w.play("report n1 run=m:running volume=m:made\nBackUpVolume ID=m")
		weights := openBackupOf(w.store.View(), model.VolumeSubject("m")).ID
		w.want(fmt.Sprintf("EndBackup Head=s DataMiB=700 StoredMiB=700 by=system ID=%s", weights))

		// The notebook fits only without the weights.
		w.backUp("StoredMiB=1200")
		w.lead(1200)
		w.want("clock 1h")
		w.lead(1200)

		givesWay := models != ""
		expectEqual(t, "the weights are gone", w.store.View().Backup(weights) == nil, givesWay)
		expectEqual(t, "the notebook has a backup", LastBackup(w.store.View(), "v") != nil, givesWay)
	}
}
