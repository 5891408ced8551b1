package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// adopt offers the state a backup of nb's volume that was found on n2.
func (w transferWorld) adopt(id string, createdAt time.Time) {
	found := model.Backup{ID: id, Subject: w.volume().Subject(), CreatedAt: createdAt, Target: "n2", Head: "s", Owner: "ann"}
	w.apply(&AdoptBackup{BackupRecord{Backup: found, Volume: w.volume()}}, Caller{Role: model.RoleSystem})
}

func (w transferWorld) backupIDs() string {
	var ids []string
	for b := range backupRowsOf(w.store.View(), w.volume().Subject()) {
		ids = append(ids, b.ID)
	}
	return strings.Join(ids, " ")
}

func TestAdoptionOrdersBackupsByTime(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	w.apply(&RaiseIncarnation{}, Caller{Role: model.RoleSystem})
	lostAt := w.clock
	w.want("clock 1h")

	w.adopt("third", lostAt.Add(3*time.Minute))
	w.adopt("first", lostAt.Add(time.Minute))
	w.adopt("second", lostAt.Add(2*time.Minute))
	// The state had deleted this one, but its node has kept a copy.
	w.adopt("deleted", lostAt.Add(-time.Hour))

	expectEqual(t, "backups", w.backupIDs(), "first second third")
}

func TestRecoveryForgetsOpenBackupsOfEveryKind(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	w.stop()
	w.wantOutputs("log open n2, results open n2")
	w.want("BackUpVolume by=ann ID=v", "] ok")

	w.apply(&RaiseIncarnation{}, Caller{Role: model.RoleSystem})

	expectEqual(t, "rows", len(slices.Collect(w.store.View().AllBackups())), 0)
}
