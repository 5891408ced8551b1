package state

import (
	"fmt"
	"iter"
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

var savedData = EndBackup{Head: "f", StoredMiB: 10}

func anyKind(model.Subject) bool { return true }

func isStream(s model.Subject) bool { return !s.IsDisk() }

func (w transferWorld) applyDueBackups(isWanted func(model.Subject) bool) {
	for _, cmd := range new(BackupScan).All(w.store.View(), w.clock) {
		wanted := slices.DeleteFunc(cmd.(*UpdateBackups).Subjects, func(s model.Subject) bool { return !isWanted(s) })
		w.apply(&UpdateBackups{Subjects: wanted}, Caller{Role: model.RoleSystem})
	}
}

func (w transferWorld) applyDueOutputs() { w.applyDueBackups(isStream) }

// streamBackups returns the backups that aren't of disks.
func streamBackups(v View) iter.Seq[*model.Backup] {
	return memdb.Filter(v.AllBackups(), func(b *model.Backup) bool { return isStream(b.Subject) })
}

func (w transferWorld) backupsLeft(node string) int {
	pending, _ := w.store.View().DescribeDrain(node, w.clock)
	return pending
}

// wantOutputs does what is due, and checks the backups that stay.
func (w transferWorld) wantOutputs(want string) {
	w.t.Helper()
	w.applyDueOutputs()
	var all []string
	for c := range streamBackups(w.store.View()) {
		if c.Phase != model.BackupDeleting {
			all = append(all, fmt.Sprint(c.Subject.Kind, " ", c.Phase, " ", c.Target))
		}
	}
	if slices.Sort(all); strings.Join(all, ", ") != want {
		w.t.Fatalf("the backups are %q, want %q", all, want)
	}
}

// finishOutputs does the work of the servers.
func (w transferWorld) finishOutputs(end EndBackup) {
	for c := range streamBackups(w.store.View()) {
		end.ID = c.ID
		w.apply(&end, Caller{Role: model.RoleSystem})
		w.apply(&ForgetBackup{ID: c.ID}, Caller{Role: model.RoleSystem})
	}
}

func countDue(due []Command) (outputs int) {
	for _, cmd := range due {
		outputs += len(slices.DeleteFunc(cmd.(*UpdateBackups).Subjects, model.Subject.IsDisk))
	}
	return outputs
}

// wantNoneMissed checks that the leader finds the outputs that a change makes due, without waiting for its periodic scan of all.
func (w transferWorld) wantNoneMissed(change func()) {
	w.t.Helper()
	scan := new(BackupScan)
	scan.All(w.store.View(), w.clock)
	change()
	if v := w.store.View(); !scan.HaveTargetsChanged(v, w.clock) {
		if got, want := countDue(scan.Changed(v, w.clock)), countDue(new(BackupScan).All(v, w.clock)); got != want {
			w.t.Errorf("%d outputs are due, want %d", got, want)
		}
	}
}

func TestOutputsFollowTheBucket(t *testing.T) {
	w := newOutputWorld(t)
	for _, url := range []string{"https://one/lab", "https://one/other"} {
		w.wantNoneMissed(func() { w.apply(&UpdateCluster{Bucket: &model.Bucket{URL: url}}, boundaryAdmin) })
		expectEqual(t, "due for "+url, countDue(new(BackupScan).All(w.store.View(), w.clock)), 2)
		for range 2 { // the new backups, and the deletion of the old ones
			w.applyDueOutputs()
			w.finishOutputs(savedData)
		}
	}
}

func TestOutputsAreBackedUpAgain(t *testing.T) {
	const bothToN3 = "log complete n2, log open n3, results complete n2, results open n3"
	for lines, want := range map[string]string{
		"report n1 volume=v:idle/100":             bothOnN2, // somebody has only read the results
		"unreachable n2":                          bothOnN2,
		"unreachable n2\nclock 25h":               bothToN3,
		"unreachable n2\nfence n2":                bothToN3,
		"DrainNode Volumes=true Node=n2":          bothToN3,
		"remove n2":                               "log open n3, results open n3",
		"delete nb":                               "results complete n2", // the volume is kept
		"delete nb\nRemoveVolume ID=v":            "results complete n2",
		"delete nb\nRemoveVolume ID=v Purge=true": "",
		"save\nremove n2\nrestore-saved":          "", // no node is ready yet
		"start nb run=r2 on=n1":                   bothOnN2,
		"TransferInstance To=bob ID=nb NewID=g1":  "results complete n2",
	} {
		t.Run(lines, func(t *testing.T) {
			w := newOutputWorld(t)
			expectEqual(t, "stored", StorageOn(w.store.View(), "n2").BackupsMiB, 20)
			for line := range strings.SplitSeq(lines, "\n") {
				w.wantNoneMissed(func() { w.play(line) })
			}
			w.wantOutputs(want)
		})
	}
}

// Between two scans of all outputs, the leader reads only what has changed or is unfinished.
func TestScansOfChangedOutputs(t *testing.T) {
	w, scan := newTransferWorld(t, "kind=job"), new(BackupScan)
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
	w.finishOutputs(EndBackup{Error: "e"})
	expectDue(0)
	w.want("clock 1h") // no row changes
	expectDue(2)
	w.finishOutputs(savedData)
	expectDue(0)
	expectEqual(t, "unsettled outputs", len(scan.unsettled), 0)
	w.play("delete nb\nRemoveVolume ID=v Purge=true")
	expectDue(2)
}

func TestOutputBackupsAreCheckedOnceInEachInterval(t *testing.T) {
	const window = 4 * time.Hour
	interval := checkInterval(LogOf(""))
	tx := scratch(t)()
	for hour := range int(interval / time.Hour) {
		backups.Put(tx, &model.Backup{ID: fmt.Sprint(hour), Subject: LogOf(fmt.Sprint(hour)), Phase: model.BackupComplete, Head: "f", Problem: map[int]string{7: "damaged"}[hour],
			CreatedAt: tx.at.Add(time.Duration(hour) * time.Hour)})
	}
	for now := tx.at; now.Sub(tx.at) < 3*interval; now = now.Add(30 * time.Minute) {
		want := slices.Collect(memdb.Filter(tx.view().AllBackups(), func(c *model.Backup) bool {
			age := now.Add(window).Sub(c.CreatedAt)
			return c.Problem == "" && age >= interval && age%interval < window
		}))
		got := slices.SortedFunc(slices.Values(tx.view().BackupsToCheck(now, window)), func(a, b *model.Backup) int { return strings.Compare(a.ID, b.ID) })
		if !slices.Equal(got, want) {
			t.Fatalf("after %s, %d backups are checked, want %d", now.Sub(tx.at), len(got), len(want))
		}
	}
}

func TestSearchForChecksSkipsNewBackups(t *testing.T) {
	tx := scratch(t)()
	for minute := range 100 {
		backups.Put(tx, &model.Backup{ID: fmt.Sprint(minute), Subject: LogOf(fmt.Sprint(minute)), Phase: model.BackupComplete, Head: "f",
			CreatedAt: tx.at.Add(-time.Duration(minute) * time.Minute)})
	}
	view := tx.view()
	if reads := memdb.CountReads(func() { view.BackupsToCheck(tx.at, 4*time.Hour) }); reads > 2*int64(len(SubjectKinds())) {
		t.Errorf("read %d backups, want only the ends of two index ranges per kind", reads)
	}
}

func TestResultsLeaveABackupNodeThatGetsTheirVolume(t *testing.T) {
	w := newOutputWorld(t)
	w.want("MoveVolume ID=v Node=n2 by=ann")
	w.endMove("")
	w.wantOutputs(bothOnN2 + ", results open n1")
}

func TestOldResultsStayUntilNewOnesAreBackedUp(t *testing.T) {
	w := newOutputWorld(t)
	w.want("start nb run=r2 on=n1")
	w.stop()
	expectEqual(t, "late", len(w.store.View().LateBackups(w.clock)), 0)
	for _, target := range []string{"n2", "n2", "n3"} {
		w.want("clock 1h")
		w.wantOutputs(fmt.Sprintf("log complete n2, log open %s, results complete n2, results open %[1]s", target))
		w.finishOutputs(EndBackup{Error: "e"})
		w.wantOutputs(bothOnN2)
		expectEqual(t, "late", len(w.store.View().LateBackups(w.clock)), 2)
	}
	w.want("TransferInstance To=bob ID=nb NewID=g1") // the second run may have deleted a token
	w.wantOutputs("results complete n2")
	for _, line := range []string{"unreachable n1", "fence n1"} {
		w.want(line)
		expectEqual(t, "readable after "+line, w.store.View().SavedResults(w.store.View().Volume("v")) != nil, line == "fence n1")
	}
}

func TestLogIsBackedUpRightAfterAReboot(t *testing.T) {
	w := newTransferWorld(t, "kind=job")
	w.want("report n1 facts boot=next ready")
	w.applyDueOutputs()
	if openBackupOf(w.store.View(), LogOf("v")) == nil {
		t.Error("the backup waits for a container that can't have survived")
	}
}

func TestNodeWithoutALogDoesntReplaceItsBackup(t *testing.T) {
	w := newOutputWorld(t)
	saved := BackupToRead(w.store.View(), LogOf("v")).ID
	w.want("MarkBackupDamaged by=system ID=" + saved)
	w.want("clock 10m")
	w.wantOutputs("log complete n2, log open n2, results complete n2")
	w.finishOutputs(EndBackup{})
	w.wantOutputs("log complete n2, " + bothOnN2)
	expectEqual(t, "backup", BackupToRead(w.store.View(), LogOf("v")).ID, saved)
}

func TestBackupNodeOfTheLastOutputsIsDrainedBeforeItsRemoval(t *testing.T) {
	w := newOutputWorld(t)
	w.want("remove n1 lose-volumes")
	w.want("remove n2", "the only copy of the log of nb, the results of nb")
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.backupsLeft("n2"), 2)
	w.applyDueOutputs()
	w.finishOutputs(savedData)
	expectEqual(t, "left", w.backupsLeft("n2"), 0)
	w.want("remove n2", "node.removed")
	w.wantOutputs("log complete n3, results complete n3")
}

func TestDrainCountsLogsThatTheirJobNoLongerHolds(t *testing.T) {
	w := newOutputWorld(t)
	const heldLogs = 5
	w.store.SetTestCapacity(func(c *Capacity) { c.HeldLogs = heldLogs })
	for n := range heldLogs {
		w.play(fmt.Sprintf("start nb run=x%d on=n1\nreport n1 run=x%[1]d:failed exit=1", n))
	}
	expectEqual(t, "the first log is held", isLogHeld(w.store.View().Run("v")), false)
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.backupsLeft("n2"), 2)
}

func TestDrainCountsStoredBackupsOfVolumes(t *testing.T) {
	w := newTransferWorld(t, "")
	w.backUp("")
	w.want("DrainNode Volumes=true Node=n2")
	expectEqual(t, "left", w.backupsLeft("n2"), 1)
	w.backUp("")
	expectEqual(t, "left", w.backupsLeft("n2"), 0)
}

func TestOutputsLeaveRoomForOthers(t *testing.T) {
	w := newOutputWorld(t)
	for owner, want := range map[string]int64{"bob": 735, "ann": 730} {
		expectEqual(t, "room of "+owner, SpaceForBackup(w.store.View(), &model.Backup{Subject: ResultsOf("x"), Owner: owner}, "n2"), want)
	}
	w.want("remove n2")
	w.applyDueOutputs()
	w.finishOutputs(EndBackup{Head: "f", StoredMiB: 676})
	w.wantOutputs("")
}

func TestResultsOfAnAttachedVolumeStayUntilItHasABackup(t *testing.T) {
	w := newOutputWorld(t)
	w.want("delete nb")
	w.want("create look home=/home storage=1000 by=ann volume=v", "volume.attached")
	w.wantOutputs("results complete n2")
	w.want("BackUpVolume by=ann ID=v")
	w.want("EndBackup Head=s by=system ID=" + openBackupOf(w.store.View(), model.VolumeSubject("v")).ID)
	w.wantOutputs("")
}

func TestNodeWithTheOnlyReachableLogIsntRemoved(t *testing.T) {
	w := newOutputWorld(t)
	w.want("MoveVolume ID=v Node=n3 by=ann")
	w.endMove("")
	w.play("unreachable n2\nDrainNode Volumes=true Node=n1")
	w.applyDueOutputs()
	w.finishOutputs(EndBackup{Error: "e"})
	w.want("remove n1", "the only copy of the log of nb")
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

// isEvictable reports whether b is I56's exception: collected results that still exist on their node give way when
// another backup ends.
func isEvictable(v View, b *model.Backup, cmd Command) bool {
	end, isEnd := cmd.(*EndBackup)
	original := v.Volume(b.Subject.ID)
	return isEnd && end.ID != b.ID && b.IsCollected && original != nil && !IsOutOfReach(v, original)
}

// backupsHold checks I56: a stream has at most two backups with data and one open backup. Neither the schedule nor a server
// deletes the last backup of a stream that exists, and no removal of a node takes the last copy of any subject unless the
// admin gives it up.
func backupsHold(before, v View, cmd Command) error {
	counts := map[string]int{}
	for c := range memdb.Filter(streamBackups(v), func(c *model.Backup) bool { return c.Phase != model.BackupDeleting }) {
		key := fmt.Sprint(c.Subject, c.HasData(), c.Phase)
		if counts[key]++; counts[key] > 2 || counts[key] > 1 && !c.HasData() {
			return fmt.Errorf("I56: a backup is one too many: %+v", c)
		}
	}
	switch cmd := cmd.(type) {
	case *UpdateBackups, *EndBackup, *ForgetBackup, *MarkBackupDamaged:
		for c := range streamBackups(before) {
			if isEvictable(v, c, cmd) {
				continue
			}
			if c.HasData() && FindSource(v, c.Subject, v.At()) != nil && BackupToRead(v, c.Subject) == nil {
				return fmt.Errorf("I56: the last backup is deleted: %+v", c)
			}
		}
	case *RemoveNode:
		for s := range listSubjects(before, before.AllBackups(), func(k subjectKind) iter.Seq[string] { return k.all(before, anyID) }) {
			if !cmd.LoseVolumes && isBackedUp(before, s, before.Node(cmd.Node)) && !isBackedUp(v, s, nil) && !hadNoData(before, s) {
				return fmt.Errorf("I56: the removal has taken the last copy of %v", s)
			}
		}
	}
	return nil
}

// isBackedUp reports whether the original of a subject or an intact backup exists: on a node, or anywhere if that is nil.
func isBackedUp(v View, subject model.Subject, on *model.Node) bool {
	s := FindSource(v, subject, v.At())
	isThere := func(node string) bool { return on == nil || on.ID == node }
	return s != nil && (!s.lost && isThere(s.Node) || memdb.Count(backupsOf(v, subject), func(b *model.Backup) bool { return isIntact(b) && isThere(b.Target) }) > 0)
}

func hadNoData(v View, s model.Subject) bool {
	return newestBackup(v, s, func(b *model.Backup) bool { return isComplete(b) && !b.HasData() }) != nil
}
