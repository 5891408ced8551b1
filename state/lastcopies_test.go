package state

import (
	"testing"

	"berth/model"
)

// stoppedWithCopy returns a world in which nb is stopped, and has a copy on n2.
func stoppedWithCopy(t *testing.T) (w transferWorld, id string) {
	w = newTransferWorld(t, "")
	w.stop()
	return w, w.copy("")
}

func TestRestoredClusterKeepsCopiesOfLostVolumes(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	w.play("save\nstart nb fresh run=r2 on=n1\nreport n1 run=r2:running volume=r2:made")
	w.stop()
	id := w.copy("")
	w.play("remove n1 lose-volumes\nrestore-saved")
	w.wantDue("0s", "")
	w.want("create clone home=/home storage=1000 by=ann volume="+id, "] ok")
}

func TestOutdatedCopyIsNeverCurrent(t *testing.T) {
	for _, event := range []string{"report n1 volume=v:idle/100\nrestore-saved", "restore-saved", "MoveVolume ID=v Node=n3"} {
		w, id := stoppedWithCopy(t)
		w.play("save\nstart nb run=r2 on=n1\nstop nb\nreport n1 run=r2:stopped\n" + event)
		if w.volume().IsMoving() {
			w.endArrival("")
		}
		expectEqual(t, event, HasChangedSince(w.volume(), w.store.View().Copy(id)), true)
	}
}

func TestDeadOrFailingKeeperIsReplaced(t *testing.T) {
	w, _ := stoppedWithCopy(t)
	w.want("unreachable n2")
	w.wantDue("23h", "")
	w.wantDue("1h", "CopyVolume")
	w.want("reachable n2")
	for _, keeper := range []string{"n2", "n2", "n3"} {
		id := w.copy("Error=refused")
		expectEqual(t, "keeper", w.store.View().Copy(id).Keeper, keeper)
	}
}

func TestKeeperOfTheOnlyFilesStays(t *testing.T) {
	w, id := stoppedWithCopy(t)
	w.want("create clone home=/home storage=1000 by=ann volume=" + id)
	w.want("remove n2", "clone (the copy that it starts from)")
	w.play("delete clone\ncordon n2")
	w.copy("")
	w.want("MoveVolume ID=v Node=n3") // to its new keeper
	w.endArrival("")
	w.wantDue("200h", "CopyVolume")
	w.want("unreachable n3")
	w.want("remove n2", "nb (its last copy)")
}

func TestBucketWithTheOnlyFilesStays(t *testing.T) {
	w := newTransferWorld(t, "")
	isAccepted := func(url string) bool {
		return w.apply(&UpdateCluster{Bucket: &model.Bucket{URL: url}}, boundaryAdmin).Err == nil
	}
	expectEqual(t, "with a password", isAccepted("https://a:b@one/lab"), false)
	isAccepted("https://one/lab")
	id := w.copy("")
	w.want("unreachable n1")
	expectEqual(t, "no bucket", isAccepted(""), false)
	expectEqual(t, "another server", isAccepted("https://two/lab") && w.store.View().Copy(id) != nil, true)
	w.want("reachable n1")
	expectEqual(t, "another bucket", isAccepted("https://two/other") && w.store.View().Copy(id) == nil, true)
}

func TestVolumeThatIsSetAsideKeepsTheLongerTime(t *testing.T) {
	for policy, want := range map[string]string{"delete": "retain:45", "retain:365": "retain:365"} {
		w := newTransferWorld(t, "policy="+policy)
		w.stop()
		w.copy("")
		w.play("remove n1 lose-volumes\nstart nb fresh run=r2")
		w.wantDue("0s", "")
		expectEqual(t, "policy", w.store.View().Volume("v").Policy, want)
	}
}

func TestHandOverLeavesACopyForTheLossOfTheHost(t *testing.T) {
	for _, loss := range []string{"fence n1", "remove n1 lose-volumes"} {
		w := newTransferWorld(t, "")
		id := w.copy("")
		w.stop()
		w.want("GiveInstance ID=nb To=bob NewID=given by=ann")
		w.wantDue("0s", "CopyVolume")
		w.want("unreachable n1")
		w.want("RestoreVolume Instance=given by=bob Copy="+id, "there is no copy")
		w.want(loss)
		w.want("RestoreVolume Instance=given by=bob Copy="+id, "] ok")
	}
}

func TestCopiesOfOneVolumeLeaveRoomForOthers(t *testing.T) {
	w, _ := stoppedWithCopy(t)
	w.play("create other home=/home run=o on=n1 by=bob\nreport n1 run=o:running volume=o:made\nCopyVolume ID=v")
	w.wantDue("1h", "CopyVolume")
	last := w.copy("StoredMiB=1900")
	w.wantDue("0s", "CopyVolume RemoveCopy")
	w.want("MarkCopyDamaged by=system ID=" + last)
	expectEqual(t, "expired", w.wantDue("0s", "CopyVolume RemoveCopy")[1].(*RemoveCopy).ID, last)
}

func TestRemovedCopyIsClosed(t *testing.T) {
	w, id := stoppedWithCopy(t)
	w.want("ShowCopy ID=" + id)
	w.endArrival("")
	w.want("RemoveCopy by=ann ID="+id, "volume.purging")
}
