package state

import (
	"testing"

	"berth/model"
)

func TestSmallDiskKeepsStorageForGPUs(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.play("report small facts ready gpus=GPU-S storage=18432 node-percent=75")
	v := w.store.View()
	for mib, refused := range map[int64]bool{8192: false, 8193: true} {
		why := whyNodeRefuses(v, v.Node("small"), &model.Volume{Workspace: "w0", SizeMiB: mib}, false)
		expectEqual(t, "a move is refused", why != "", refused)
	}
	w.want("create hog storage=8193 run=hog on=small", "waiting_for_storage")
	w.want("create rest storage=8192 run=rest on=small", "run.assigned")
	expectEqual(t, "room for backups", freeBackupSpace(w.store.View(), "small"), v.Node("small").Facts.BackupReserveMiB())
	w.want("create train gpus=1 storage=10240 run=train on=small/GPU-S", "run.assigned")
}
