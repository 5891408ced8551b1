package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/state/memdb"
	"berth/test/support/tier"
)

// transferWorld has three servers, and ann's running instance nb with the volume v on n1.
type transferWorld struct{ arrayWorld }

func newTransferWorld(t *testing.T, options string) transferWorld {
	w := transferWorld{arrayWorld{newWorld(t)}}
	w.play(`init
report n1 facts ready storage=10000 gpus=GPU-n1
report n2 facts ready storage=10000 gpus=GPU-n2
report n3 facts ready storage=9000 gpus=GPU-n3
member w0 ann
member w0 bob`)
	w.want("create nb home=/home storage=1000 run=v on=n1 by=ann "+options, "run.assigned")
	w.want("report n1 run=v:running volume=v:made")
	return w
}

func (w transferWorld) volume() *model.Volume {
	return w.store.View().Volume(w.store.View().Instance("nb").Volume)
}

func (w transferWorld) run() *model.Run { return w.store.View().Run(w.store.View().Instance("nb").Run) }

func (w transferWorld) stop() {
	w.want("stop nb")
	w.want(fmt.Sprintf("report %s run=%s:stopped volume=%s:idle/100", w.run().Node, w.run().ID, w.volume().FileID()))
}

// endMove ends the first arrival.
func (w transferWorld) endMove(options string, texts ...string) {
	w.t.Helper()
	v := memdb.First(w.store.View().IncomingVolumes())
	w.want(fmt.Sprintf("EndMove Volume=%s File=%s by=system %s", v.ID, v.Incoming.File, options), texts...)
}

// backUp makes a backup of nb, and returns its id.
func (w transferWorld) backUp(options string) string {
	w.t.Helper()
	w.want("BackUpVolume by=ann ID="+w.volume().ID, "] ok")
	id := openBackupOf(w.store.View(), w.volume().Subject()).ID
	w.want(fmt.Sprintf("EndBackup ID=%s Head=s DataMiB=100 by=system %s", id, cmp.Or(options, "StoredMiB=50")))
	return id
}

// wantDue lets time pass, and checks what the leader does next with volumes: "move", "backup" and "delete", which is for a
// backup. It returns the commands for that.
func (w transferWorld) wantDue(after, actions string) []Command {
	w.t.Helper()
	w.want("clock " + after)
	view := w.store.View()
	due, planner := view.DueMoves(w.clock), newBackupPlanner(view, w.clock)
	names := slices.Repeat([]string{"move"}, len(due))
	for _, cmd := range new(BackupScan).All(view, w.clock) {
		disks := slices.DeleteFunc(cmd.(*UpdateBackups).Subjects, func(s model.Subject) bool { return !s.IsDisk() })
		for _, s := range disks {
			next, obsolete := planner.plan(s, FindSource(view, s, w.clock))
			if names = append(names, slices.Repeat([]string{"delete"}, len(obsolete))...); next != nil {
				names = append(names, "backup")
			}
		}
		due = append(due, &UpdateBackups{Subjects: disks})
	}
	if slices.Sort(names); strings.Join(names, " ") != actions {
		w.t.Fatalf("after %s, %v is due, want %q", after, names, actions)
	}
	return due
}

func (w transferWorld) wantStorage(n1, n2 int64) {
	w.t.Helper()
	used := func(id string) int64 {
		return UsedCapacity(w.store.View(), cmp.Or(w.store.View().Node(id), &model.Node{ID: id})).StorageMiB
	}
	if a, b := used("n1"), used("n2"); a != n1 || b != n2 {
		w.t.Fatalf("the nodes use %d and %d MiB, want %d and %d", a, b, n1, n2)
	}
}

func TestVolumeFollowsItsRun(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	w.want("start nb run=r2 on=n2", "volume.move_started", "run.assigned")
	waiting := *w.store.View().AssignedVolume(w.run())
	expectEqual(t, "the run waits", waiting.IsIncoming, true)
	w.wantStorage(100, 1000)
	w.endMove("", "volume.moved")
	expectEqual(t, "assigned", *w.store.View().AssignedVolume(w.run()), model.AssignedVolume{ID: waiting.ID, SizeMiB: 1000, OnDisk: true})
	expectEqual(t, "the assignment is sent again", w.run().ModifyIndex, w.store.View().Index())
	expectEqual(t, "orders", fmt.Sprint(w.store.View().NodeInstructions("n1").PurgeVolumes), "[v]")
	w.wantStorage(100, 1000)
	w.want("report n1 volume=v:gone")
	w.wantStorage(0, 1000)

	w.stop()
	w.want("MoveVolume ID=v Node=n1 by=ann", "volume.move_started")
	w.endMove("")
	w.want("report n1 volume=v:gone") // a repeated report about the first file
	expectEqual(t, "lost", w.volume().IsLost(), false)
}

func TestFailedMoveLeavesTheSource(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	w.want("start nb run=r2 on=n2")
	file := w.volume().Incoming.File
	w.endMove(`Error="the disk is full"`, "the disk is full", "run.pending")
	expectEqual(t, "restarts", w.run().Restarts, 0)
	expectEqual(t, "orders", fmt.Sprint(w.store.View().NodeInstructions("n2").PurgeVolumes), "["+file+"]")
	w.want("place "+w.run().ID+"@n2", "waiting for node host-n1, which has the volume")
	w.want("clock 10m")
	w.want("place "+w.run().ID+"@n2", "volume.move_started")
	w.want("EndMove Volume=v by=system File=" + file) // too late
	w.want("stop nb")
	w.want("report n2 run="+w.run().ID+":stopped", "volume.move_failed")
	expectEqual(t, "place", w.volume().Node+" "+w.volume().FileID(), "n1 v")
}

func TestMoveIsRefused(t *testing.T) {
	for _, c := range []struct{ cause, message string }{
		{"start nb run=r2 on=n1", "it's in use (to stop"},
		{"unreachable n1", "is unreachable"},
		{"report n1 volume=v:gone", "missing from node"},
		{"cordon n2", "is unschedulable"},
		{"set-node n2 runs=off", "node host-n2"},
		{"create big storage=9950 run=b on=n2", "has 50 MiB of free storage"},
		{"MoveVolume ID=v Node=n3", "already moving"},
		{"recover", "hasn't reported"},
	} {
		w := newTransferWorld(t, "")
		w.stop()
		w.want(c.cause)
		w.want("MoveVolume ID=v Node=n2 by=ann", "conflict", c.message)
	}
}

func TestServersRefuseDisksOfWorkers(t *testing.T) {
	tier.Invariant(t)
	w := newTransferWorld(t, "")
	w.stop()
	w.play("SetNodeRole Node=n1 Role=worker\nDemoteNode Node=n1 by=system")
	id := w.backUp("")
	w.want("MoveVolume ID=v", "--trust-worker-volumes")
	w.want("start nb run=r2 on=n2", "run.waiting")
	w.want("create clone home=/home storage=1000 run=c on=n2 by=ann volume="+id, "--trust-worker-volumes")
	w.want("cordon n1")
	w.want("ShowBackup ID="+id, "--trust-worker-volumes")
	w.apply(&UpdateCluster{TrustsWorkerDisks: new(true)}, boundaryAdmin)
	w.want("place r2@n2 c@n2", "move of volume", "restore of volume")
}

func TestDrainMovesTwoVolumesAtATime(t *testing.T) {
	w := newTransferWorld(t, "")
	for _, name := range []string{"a", "b", "c"} {
		w.endJob(name, "")
	}
	w.want("drain n1 for=3600")
	w.wantDue("0s", "")
	w.apply(&DrainNode{Node: "n1", Seconds: 3600, Volumes: true}, boundaryAdmin)
	for _, cmd := range w.wantDue("0s", "move move")[:2] {
		w.apply(cmd, Caller{Role: model.RoleSystem})
	}
	w.wantDue("0s", "")
	w.endMove("")
	w.wantDue("0s", "move")
	w.want("undrain n1")
	w.wantDue("0s", "")
}

func TestOwnerLeavesADeadHost(t *testing.T) {
	for _, kind := range []string{"", "kind=job restart=never"} {
		w := newTransferWorld(t, kind)
		id := w.backUp("")
		restore := "RestoreVolume Instance=nb by=ann Backup=" + id
		w.want(restore, "berth stop nb")
		w.want("unreachable n1")
		w.want(restore, "later changes aren't included", "run.lost", "run.pending")
		w.want("RemoveBackup ID="+id, "is in use")
		w.want("place "+w.run().ID+"@n3", "restore of volume")
		w.endMove("Error=refused", "run.failed")
		w.want("start nb run=r3")
		w.want("place "+w.run().ID+"@n3", "restore of volume")
		w.endMove("", "volume.moved")
		expectEqual(t, "backup to start from", w.store.View().Instance("nb").FromBackup, "")
		w.tickAfter(60, 0)
		w.want("reachable n1", "volume.returned", "--volume v")
		w.want("create old home=/home storage=1000 volume=v run=o on=n1 by=ann", "run.assigned")
	}
}

func TestStopOnADeadHostTakesEffect(t *testing.T) {
	for _, command := range []string{"stop nb", "restart nb run=r2", "delete nb", "start nb fresh run=r2", "drain n1"} {
		w := newTransferWorld(t, "")
		w.play("unreachable n1\n" + command + "\nclock 9m\ntick")
		expectEqual(t, command+": ended early", w.store.View().Run("v").Phase.IsTerminal(), strings.Contains(command, "fresh"))
		w.play("clock 1m\ntick")
		expectEqual(t, command+": ended", w.store.View().Run("v").Phase.IsTerminal(), command != "drain n1")
	}
}

func TestReceiverGetsNoDeletedFilesOfTheGiver(t *testing.T) {
	w := newTransferWorld(t, "")
	withToken := w.backUp("")
	w.stop()
	clean := w.backUp("")
	w.want("create clone home=/home storage=1000 by=ann volume=" + withToken) // keeps the backup from being deleted
	w.want("TransferInstance ID=nb To=bob NewID=given", "] ok")
	w.want("ShowBackup by=bob ID="+withToken, "not_found: backup")
	w.want("ShowBackup by=ann ID="+clean, "denied")
	w.want("ShowBackup by=bob ID="+clean, "restore of volume")
	w.want("ShowBackup by=bob ID="+clean, "] ok")
	expectEqual(t, "arrivals", countRows(w.store.View().IncomingVolumes()), 1)
	w.wantDue("0s", "")
	w.want("delete clone")
	w.wantDue("0s", "")
	w.wantDue("168h", "delete")
}

func TestRestoredClusterDeletesNoMovedFile(t *testing.T) {
	for _, loss := range []string{"clock 0s", "new-cluster\ninit id=c2"} {
		w := newTransferWorld(t, "")
		w.stop()
		w.play("MoveVolume ID=v Node=n2\nsave")
		w.endMove("")
		file := w.volume().FileID()
		w.play(loss)
		w.want("restore-saved", "] ok")
		expectEqual(t, "deleted", slices.Contains(w.store.View().NodeInstructions("n2").PurgeVolumes, file), false)
		expectEqual(t, "the new place is known", w.volume().FileID() == file, loss == "clock 0s")
	}
}

func TestGangWaitsForTheMoveOfARank(t *testing.T) {
	w := newTransferWorld(t, "")
	w.play(`gang g kind=job members=2 home=/home storage=100 run=g
place g0@n1 g1@n2
report n1 run=g0:running volume=g0:made
report n2 run=g1:running volume=g1:made
stop g
report n1 run=g0:stopped volume=g0:idle/10
report n2 run=g1:stopped volume=g1:idle/10
start g run=next`)
	second := w.store.View().Instance("g-1").Run
	w.want("place next@n1 "+second+"@n3", "volume.move_started")
	w.want("report n1 run=next:pulling reason=waiting_for_gang")
	expectEqual(t, "during the move", w.store.View().Run("next").GangWait, model.GangAwaitsVolumes)
	w.endMove("")
	expectEqual(t, "after the move", w.store.View().Run("next").GangWait, model.GangAwaitsContainers)
}

// A job that leaves a working node gives up its checkpoints only if they can't be moved at all.
func TestFailoverWaitsForTheNextMove(t *testing.T) {
	w := newTransferWorld(t, "kind=job failover=60 restart=on-loss")
	w.play("DrainNode Node=n1\nclock 2h\ntick\nreport n1 run=v:stopped volume=v:idle/100")
	for failures := range 3 {
		if failures > 0 {
			w.want("place "+w.run().ID+"@n3", "waiting for node host-n1, which has the volume")
			expectEqual(t, "the scheduler avoids", cmp.Or(w.store.View().FailedPlaces(w.run()), &FailedPlaces{Nodes: []string{""}}).Nodes[0], "n2")
		}
		w.want("clock 1h")
		w.want("place "+w.run().ID+"@n2", "volume.move_started")
		w.endMove("Error=e")
	}
	w.want("place "+w.run().ID+"@n3", "run.volume_replaced")
}

func TestNextMoveTriesAnotherNode(t *testing.T) {
	w := newTransferWorld(t, "")
	w.stop()
	for _, target := range []string{"n2", "n3"} {
		w.want("MoveVolume ID=v by=ann", "to host-"+target)
		w.endMove("Error=e")
	}
}
