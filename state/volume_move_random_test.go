package state

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// transfersHold checks I54 and I55: no node may delete or change the file that a volume needs, and no needed backup is
// deleted.
func transfersHold(before, v View, _ Command) error {
	for _, x := range allVolumes(v) {
		if obsoleteFiles.Get(v, "id", x.Node, x.FileID()) != nil {
			return fmt.Errorf("I54: the file of a volume is deleted: %+v", x)
		}
		if a := x.Incoming; a != nil && (whyMoveIsObsolete(v, x) != "" || x.IsMoving() == (a.Node == x.Node) || cmp.Or(openBackupOf(v, x.Subject()), &model.Backup{}).ReadsDisk()) {
			return fmt.Errorf("I54: volume %+v has the arrival %+v", x, a)
		}
		for run := range v.NodeRuns(x.Node) {
			if run.Volume == x.ID && x.IsMoving() {
				return fmt.Errorf("I54: volume %s moves while run %s uses it", x.ID, run.ID)
			}
		}
	}
	for c := range v.AllBackups() {
		old := before.Backup(c.ID)
		if old != nil && isComplete(old) && !isComplete(c) && c.Subject.IsDisk() && isBackupNeeded(v, c) || c.Target != "" && v.Node(c.Target) == nil {
			return fmt.Errorf("I55: a needed backup is deleted, or its backup node is gone: %+v", c)
		}
	}
	return nil
}

// TestRandomTransfers mixes moves, backups and restores with everything that can disturb them, and checks all invariants
// after each entry. TestModel has too many other commands to get there often.
func TestRandomTransfers(t *testing.T) {
	tier.Gate(t)
	seeds := uint64(40)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, random := newTransferWorld(t, []string{"", "kind=job"}[seed%2]), rand.New(rand.NewPCG(seed, 0))
			w.play("save")
			for step := range 300 {
				line := drawTransferLine(random, w.store.View(), fmt.Sprint("x", step))
				t.Log(line)
				w.want(line)
				for _, cmd := range w.store.View().DueMoves(w.clock) {
					w.apply(cmd, Caller{Role: model.RoleSystem})
				}
				if w.applyDueBackups(anyKind); step%4 == 0 {
					w.finishOutputs([]EndBackup{savedData, savedData, {Error: "e"}, savedData, {}}[step%5])
				}
			}
		})
	}
}

// drawRow returns a random row, or an empty one.
func drawRow[T any](random *rand.Rand, rows []*T) *T {
	if len(rows) == 0 {
		return new(T)
	}
	return rows[random.IntN(len(rows))]
}

func drawTransferLine(random *rand.Rand, view View, newID string) string {
	pick := func(lines ...string) string { return lines[random.IntN(len(lines))] }
	node, v, c := pick("n1", "n2", "n3"), drawRow(random, allVolumes(view)), drawRow(random, slices.Collect(backups.Scan(view, "disks")))
	inst := drawRow(random, slices.Collect(instances.Scan(view, "id")))
	run, create := view.Run(inst.Run), "create "+newID+" home=/home storage=1000 by=ann run=r"+newID
	switch what := random.IntN(20); {
	case inst.ID == "" || what == 0 && random.IntN(2) == 0:
		return create + pick("", " gpus=1", " kind=job failover=60 restart=on-loss gpus=1") + pick("", " volume="+c.ID, " volume="+v.ID)
	case what < 8 && run != nil && (!run.Phase.IsTerminal() || run.Unreleased):
		return nextLineOfRun(view, run, node)
	case what < 10:
		return pick("start "+inst.ID+" run="+newID, "stop "+inst.ID)
	case what < 13 && v.Incoming != nil:
		return "EndMove by=system Volume=" + v.ID + " File=" + v.Incoming.File + pick("", "", " Error=e")
	case what < 13:
		return pick("EndBackup Head=s DataMiB=9 StoredMiB=9", "EndBackup Head=s", "EndBackup Head=s", "EndBackup Error=e", "ForgetBackup") + " by=system ID=" + c.ID
	case what < 16:
		return pick("MoveVolume ID="+v.ID+" Node="+node, "BackUpVolume ID="+v.ID, "RestoreVolume Instance="+inst.ID+" Backup="+c.ID)
	case what < 18:
		gone := cmp.Or(append(view.NodeInstructions(node).PurgeVolumes, "none")...)
		return pick("reachable "+node, "undrain "+node, "report "+node+" ready volume="+gone+":gone", "tick", "clock 11m")
	}
	return pick("unreachable "+node, "unreachable "+node, "fence "+node, "DrainNode Volumes=true Node="+node, "remove n1 lose-volumes",
		"delete "+inst.ID, "start "+inst.ID+" fresh run="+newID, "restart "+inst.ID+" run="+newID, "TransferInstance To=bob ID="+inst.ID+" NewID="+newID,
		"RemoveVolume ID="+v.ID, "RemoveBackup ID="+c.ID, "ShowBackup ID="+c.ID, "MarkBackupDamaged by=system ID="+c.ID,
		"report "+node+" volume="+v.FileID()+":gone", "clock 200h", "save", "restore-saved")
}

// nextLineOfRun does what the scheduler or the node would do next.
func nextLineOfRun(view View, run *model.Run, node string) string {
	v, report := view.AssignedVolume(run), "report "+run.Node
	switch {
	case run.Phase == model.PhasePending && run.Resources.GPUCount > 0:
		return "place " + run.ID + "@" + node + "/GPU-" + node
	case run.Phase == model.PhasePending:
		return "place " + run.ID + "@" + node
	case run.Phase.IsTerminal():
		return report + " released=GPU-" + run.Node + "/" + run.ID
	case run.Desired == model.RunDesiredStopped && !v.IsIncoming:
		return report + " run=" + run.ID + ":stopped volume=" + v.ID + ":idle/100"
	case run.Desired == model.RunDesiredStopped:
		return report + " run=" + run.ID + ":stopped"
	case v.IsIncoming:
		return "EndMove by=system Volume=" + run.Volume + " File=" + v.ID
	}
	return report + " run=" + run.ID + ":running volume=" + v.ID + ":made"
}
