package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// newOutputWorld has the ended job nb on n1, whose log and results have backups on n2.
func newOutputWorld(t *testing.T) transferWorld {
	w := newTransferWorld(t, "kind=job")
	w.wantOutputs("")
	w.stop()
	w.wantOutputs("log open n2, results open n2")
	w.finishOutputs(savedData)
	return w
}

const bothOnN2 = "log complete n2, results complete n2"

var savedData = EndOutputBackup{Stored: model.StoredOutput{Folder: "f", MiB: 10}}

func (w transferWorld) applyDueOutputs() {
	for _, cmd := range new(OutputScan).All(w.store.View(), w.clock) {
		w.apply(cmd, Caller{Role: model.RoleSystem})
	}
}

// wantOutputs does what is due, and checks the backups that stay.
func (w transferWorld) wantOutputs(want string) {
	w.t.Helper()
	w.applyDueOutputs()
	var all []string
	for c := range outputBackups.Scan(w.store.View(), "output") {
		all = append(all, fmt.Sprint(c.Output.Kind, " ", c.Phase, " ", c.Target))
	}
	if slices.Sort(all); strings.Join(all, ", ") != want {
		w.t.Fatalf("the backups are %q, want %q", all, want)
	}
}

// finishOutputs does the work of the servers.
func (w transferWorld) finishOutputs(end EndOutputBackup) {
	for c := range outputBackups.Scan(w.store.View(), "unfinished") {
		end.ID = c.ID
		w.apply(&end, Caller{Role: model.RoleSystem})
		w.apply(&ForgetBackup{ID: c.ID}, Caller{Role: model.RoleSystem})
	}
}

func countDue(due []Command) (outputs int) {
	for _, cmd := range due {
		outputs += len(cmd.(*UpdateOutputBackups).Outputs)
	}
	return outputs
}

// wantNoneMissed checks that the leader finds the outputs that a change makes due, without waiting for its periodic scan of all.
func (w transferWorld) wantNoneMissed(change func()) {
	w.t.Helper()
	scan := new(OutputScan)
	scan.All(w.store.View(), w.clock)
	change()
	if v := w.store.View(); !scan.HaveStoresChanged(v, w.clock) {
		if got, want := countDue(scan.Changed(v, w.clock)), countDue(new(OutputScan).All(v, w.clock)); got != want {
			w.t.Errorf("%d outputs are due, want %d", got, want)
		}
	}
}

func TestOutputsFollowTheBucket(t *testing.T) {
	w := newOutputWorld(t)
	for _, url := range []string{"https://one/lab", "https://one/other"} {
		w.wantNoneMissed(func() { w.apply(&UpdateCluster{Bucket: &model.Bucket{URL: url}}, boundaryAdmin) })
		expectEqual(t, "due for "+url, countDue(new(OutputScan).All(w.store.View(), w.clock)), 2)
		for range 2 { // the new backups, and the deletion of the old ones
			w.applyDueOutputs()
			w.finishOutputs(savedData)
		}
	}
}

func TestOutputsAreBackedUpAgain(t *testing.T) {
	const bothToN3 = "log complete n2, log open n3, results complete n2, results open n3"
	for lines, want := range map[string]string{
		"report n1 volume=v:idle/100":        bothOnN2, // somebody has only read the results
		"unreachable n2":                     bothOnN2,
		"unreachable n2\nclock 25h":          bothToN3,
		"unreachable n2\nfence n2":           bothToN3,
		"DrainNode Volumes=true Node=n2":     bothToN3,
		"remove n2":                          "log open n3, results open n3",
		"delete nb":                          "results complete n2", // the volume is kept
		"delete nb\nRemoveVolume ID=v":       "",
		"save\nremove n2\nrestore-saved":     "", // no node is ready yet
		"start nb run=r2 on=n1":              bothOnN2,
		"GiveInstance To=bob ID=nb NewID=g1": "results complete n2",
	} {
		t.Run(lines, func(t *testing.T) {
			w := newOutputWorld(t)
			w.wantStorage(100, 20)
			for line := range strings.SplitSeq(lines, "\n") {
				w.wantNoneMissed(func() { w.play(line) })
			}
			w.wantOutputs(want)
		})
	}
}

// Between two scans of all outputs, the leader reads only what has changed or is unfinished.
func TestScansOfChangedOutputs(t *testing.T) {
	w, scan := newTransferWorld(t, "kind=job"), new(OutputScan)
	scan.All(w.store.View(), w.clock)
	expectDue := func(count int) {
		t.Helper()
		due := scan.Changed(w.store.View(), w.clock)
		for _, cmd := range due {
			w.apply(cmd, Caller{Role: model.RoleSystem})
		}
		expectEqual(t, "due outputs", countDue(due), count)
	}
	w.stop()
	expectDue(2)
	w.finishOutputs(EndOutputBackup{Error: "e"})
	expectDue(0)
	w.want("clock 1h") // no row changes
	expectDue(2)
	w.finishOutputs(savedData)
	expectDue(0)
	expectEqual(t, "unsettled outputs", len(scan.unsettled), 0)
	w.play("delete nb\nRemoveVolume ID=v")
	expectDue(2)
}

func TestOutputBackupsAreCheckedOnceInEachInterval(t *testing.T) {
	const window = 4 * time.Hour
	tx := scratch(t)()
	for hour := range int(outputCheckInterval / time.Hour) {
		outputBackups.Put(tx, &model.OutputBackup{ID: fmt.Sprint(hour), Phase: model.BackupComplete, Stored: savedData.Stored, IsDamaged: hour == 7,
			CreatedAt: tx.at.Add(time.Duration(hour) * time.Hour)})
	}
	for now := tx.at; now.Sub(tx.at) < 3*outputCheckInterval; now = now.Add(30 * time.Minute) {
		want := slices.Collect(memdb.Filter(tx.view().OutputBackups(), func(c *model.OutputBackup) bool {
			age := now.Sub(c.CreatedAt)
			return !c.IsDamaged && age >= outputCheckInterval && age%outputCheckInterval < window
		}))
		got := slices.SortedFunc(slices.Values(tx.view().OutputBackupsToCheck(now, window)), func(a, b *model.OutputBackup) int { return strings.Compare(a.ID, b.ID) })
		if !slices.Equal(got, want) {
			t.Fatalf("after %s, %d backups are checked, want %d", now.Sub(tx.at), len(got), len(want))
		}
	}
}

func TestResultsLeaveABackupNodeThatGetsTheirVolume(t *testing.T) {
	w := newOutputWorld(t)
	w.want("MoveVolume ID=v Node=n2 by=ann")
	w.endArrival("")
	w.wantOutputs(bothOnN2 + ", results open n1")
}

func TestOldResultsStayUntilNewOnesAreBackedUp(t *testing.T) {
	w := newOutputWorld(t)
	w.want("start nb run=r2 on=n1")
	w.stop()
	for _, target := range []string{"n2", "n2", "n3"} {
		expectEqual(t, "late", countRows(w.store.View().LateOutputBackups()), 0)
		w.want("clock 1h")
		w.wantOutputs(fmt.Sprintf("log complete n2, log open %s, results complete n2, results open %[1]s", target))
		w.finishOutputs(EndOutputBackup{Error: "e"})
		w.wantOutputs(fmt.Sprintf("log complete n2, log failed %s, results complete n2, results failed %[1]s", target))
	}
	expectEqual(t, "late", countRows(w.store.View().LateOutputBackups()), 2)
	w.want("GiveInstance To=bob ID=nb NewID=g1") // the second run may have deleted a token
	w.wantOutputs("results complete n2, results failed n3")
	for _, line := range []string{"unreachable n1", "fence n1"} {
		w.want(line)
		expectEqual(t, "readable after "+line, w.store.View().SavedResults(w.store.View().Volume("v")) != nil, line == "fence n1")
	}
}

func TestNodeWithoutALogDoesntReplaceItsBackup(t *testing.T) {
	w := newOutputWorld(t)
	saved := SavedOutput(w.store.View(), LogOf("v")).ID
	w.want("MarkBackupDamaged by=system ID=" + saved)
	w.wantOutputs("log complete n2, log open n2, results complete n2")
	w.finishOutputs(EndOutputBackup{})
	w.wantOutputs("log complete n2, " + bothOnN2)
	expectEqual(t, "backup", SavedOutput(w.store.View(), LogOf("v")).ID, saved)
}

func TestBackupNodeOfTheLastOutputsIsDrainedBeforeItsRemoval(t *testing.T) {
	w := newOutputWorld(t)
	w.want("remove n1 lose-volumes")
	w.want("remove n2", "the last backup of its log", "the last backup of its results")
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.store.View().CountBackupsLeft("n2", w.clock), 2)
	w.applyDueOutputs()
	w.finishOutputs(savedData)
	expectEqual(t, "left", w.store.View().CountBackupsLeft("n2", w.clock), 0)
	w.want("remove n2", "node.removed")
	w.wantOutputs("log complete n3, results complete n3")
}

func TestDrainCountsLogsThatTheirJobNoLongerHolds(t *testing.T) {
	w := newOutputWorld(t)
	for n := range maxHeldLogs {
		w.play(fmt.Sprintf("start nb run=x%d on=n1\nreport n1 run=x%[1]d:failed exit=1", n))
	}
	expectEqual(t, "the first log is held", isLogHeld(w.store.View().Run("v")), false)
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.store.View().CountBackupsLeft("n2", w.clock), 2)
}

func TestDrainCountsStoredBackupsOfVolumes(t *testing.T) {
	w := newTransferWorld(t, "")
	w.backUp("")
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.store.View().CountBackupsLeft("n2", w.clock), 1)
	w.backUp("")
	expectEqual(t, "left", w.store.View().CountBackupsLeft("n2", w.clock), 0)
}

func TestOutputsLeaveRoomForOthers(t *testing.T) {
	w := newOutputWorld(t)
	for owner, want := range map[string]int64{"bob": 490, "ann": 480} {
		expectEqual(t, "room of "+owner, OutputRoom(w.store.View(), &model.OutputBackup{Output: ResultsOf("x"), Target: "n2", Owner: owner}), want)
	}
	w.want("remove n2")
	w.applyDueOutputs()
	w.finishOutputs(EndOutputBackup{Stored: model.StoredOutput{Folder: "f", MiB: 1801}})
	w.wantOutputs("log failed n3, results failed n3")
}

func TestResultsOfAnAttachedVolumeStayUntilItHasABackup(t *testing.T) {
	w := newOutputWorld(t)
	w.want("delete nb")
	w.want("create look home=/home storage=1000 by=ann volume=v", "volume.attached")
	w.wantOutputs("results complete n2")
	w.want("BackUpVolume by=ann ID=v")
	w.want("EndBackup Sum=s by=system ID=" + openBackupOf(w.store.View(), "v").ID)
	w.wantOutputs("")
}

func TestNodeWithTheOnlyReachableLogIsntRemoved(t *testing.T) {
	w := newOutputWorld(t)
	w.want("MoveVolume ID=v Node=n3 by=ann")
	w.endArrival("")
	w.play("unreachable n2\nDrainNode Volumes=true Node=n1")
	w.applyDueOutputs()
	w.finishOutputs(EndOutputBackup{Error: "e"})
	w.want("remove n1", "logs and metrics of jobs without a backup")
	w.want("clock 11m")
	w.applyDueOutputs()
	w.finishOutputs(savedData)
	w.want("remove n1", "node.removed")
}

func TestResultsWithoutABackupNodeAreLate(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	w.stop()
	w.play("cordon n2\ncordon n3\nclock 25h")
	w.wantOutputs("")
	expectEqual(t, "late", w.store.View().WhyBackupIsLate(w.volume(), w.clock) != "", true)
	w.play("uncordon n2\nset-node n2 runs=off")
	w.wantOutputs("log open n2, results open n2")
	expectEqual(t, "late", w.store.View().WhyBackupIsLate(w.volume(), w.clock), "")
}

func TestLargeResultsOfOneOwnerTakeTurns(t *testing.T) {
	w := newTransferWorld(t, "")
	w.want("report n1 facts storage=90000")
	for i, owner := range []string{"ann", "ann", "bob"} {
		w.play(fmt.Sprintf("create j%d kind=job home=/home storage=9000 run=r%[1]d on=n1 by=%s\nreport n1 run=r%[1]d:running volume=r%[1]d:made\n"+
			"report n1 run=r%[1]d:succeeded volume=r%[1]d:idle/9000", i, owner))
	}
	w.wantOutputs("log open n2, log open n2, log open n2, results open n2, results open n2")
}

// outputsHold checks I56: an output has at most one backup with data and one unfinished backup, and neither the schedule nor
// a server deletes the last backup of an output that exists.
func outputsHold(before, v View, cmd Command) error {
	isSeen := map[string]bool{}
	for c := range outputBackups.Scan(v, "output") {
		key := fmt.Sprint(c.Output, c.HasData(), c.Phase == model.BackupComplete)
		if isSeen[key] || c.Target != "" && v.Node(c.Target) == nil {
			return fmt.Errorf("I56: a backup is one too many, or its backup node is gone: %+v", c)
		}
		isSeen[key] = true
	}
	switch cmd.(type) {
	case *UpdateOutputBackups, *EndOutputBackup, *ForgetBackup, *MarkBackupDamaged:
		for c := range before.OutputBackups() {
			if c.HasData() && FindOutputSource(v, c.Output, v.At()) != nil && SavedOutput(v, c.Output) == nil {
				return fmt.Errorf("I56: the last backup is deleted: %+v", c)
			}
		}
	}
	return nil
}
