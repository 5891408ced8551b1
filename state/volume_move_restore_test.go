package state

import "testing"

// The snapshot has the volume on n1. Afterward it moves to n2 and is deleted, before n1 has deleted its old file.
func TestRestoreKeepsTheOldFileOfAVolumeThatItBringsBack(t *testing.T) {
	w := newTransferWorld(t, "policy=delete")
	w.stop()
	w.play("save")

	w.want("MoveVolume ID=v Node=n2 by=ann", "volume.move_started")
	w.endMove("")
	moved := w.volume().FileID()
	w.want("delete nb")
	w.want("report n2 volume=" + moved + ":gone")

	w.want("restore-saved")
	expectEqual(t, "node", w.volume().Node, "n1")
	expectEqual(t, "files to delete", len(w.store.View().NodeInstructions("n1").PurgeVolumes), 0)
}
