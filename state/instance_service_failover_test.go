package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/test/support/tier"
)

// serviceMovedSafely checks I63 for the placement of run, which has left the volume old behind.
func serviceMovedSafely(before, after View, run *model.Run, old *model.Volume) error {
	inst := before.Instance(run.Instance)
	node := before.Node(old.Node)
	mayBeOn := node != nil && node.FencedAt.IsZero()

	switch {
	case inst.FailoverAfter == 0:
		return fmt.Errorf("I63: service %s moved without failover", inst.ID)
	case node != nil && node.Reachable:
		return fmt.Errorf("I63: service %s left its volume on a reachable node", inst.ID)
	case mayBeOn && before.ClockResets() == 0 && after.At().Sub(node.Since).Seconds() < float64(inst.FailoverAfter):
		return fmt.Errorf("I63: service %s moved before its failover time", inst.ID)
	}

	restore := after.Volume(run.Volume).Incoming
	if restore == nil || restore.Backup == "" {
		return fmt.Errorf("I63: service %s moved without a backup", inst.ID)
	}
	if from := before.Backup(restore.Backup); from.Subject.ID != old.ID && from.ID != old.RestoredFrom {
		return fmt.Errorf("I63: service %s continues from the backup of another volume: %+v", inst.ID, from)
	}

	left := after.Volume(old.ID)
	if node != nil && (left == nil || left.Purging || !left.Detached || !left.PurgeAt.IsZero()) {
		return fmt.Errorf("I63: the old volume of service %s isn't kept for its node's return: %+v", inst.ID, left)
	}

	for meter := range billing.Unsettled.Scan(before, "id", old.Node) {
		earlier := before.Run(meter.Run)
		if !mayBeOn || earlier.Volume != old.ID || earlier.Reason != model.ReasonAbandoned {
			continue
		}
		lease := time.Duration(meter.FailoverMS+meter.GraceMS) * time.Millisecond
		if meter.FailoverMS == 0 || after.At().Sub(node.Since) < lease {
			return fmt.Errorf("I63: service %s moved while run %s may be running", inst.ID, earlier.ID)
		}
	}
	return nil
}

// newServiceWorld returns a world in which ann's service nb runs on n1. Its backups go to n2.
func newServiceWorld(t *testing.T, options string) transferWorld {
	return newTransferWorld(t, "serve=80 policy=delete "+options)
}

func (w transferWorld) wantBlocked(text string) {
	w.t.Helper()
	_, message := VolumeBlocker(w.store.View(), w.run())
	if !strings.Contains(message, text) {
		w.t.Fatalf("want a run that waits with %q, got %q", text, message)
	}

	w.want("place " + w.run().ID + "@n3")
	if w.run().Phase != model.PhasePending || w.volume().ID != "v" {
		w.t.Fatalf("the service didn't wait: its run is %s, on volume %s", w.run().Phase, w.volume().ID)
	}
}

func (w transferWorld) wantMove(texts ...string) {
	w.t.Helper()
	w.want("place "+w.run().ID+"@n3", append(texts, "run.volume_replaced", "restore of volume nb on node host-n3")...)
}

func (w transferWorld) sleep() {
	w.t.Helper()
	w.want("report n1 run=v:stopped volume=v:idle/100")
	if inst := w.store.View().Instance("nb"); !inst.IsSleeping() {
		w.t.Fatalf("the service is %s (%s), want it asleep", inst.Status, inst.Reason)
	}
}

// loseNode makes n1 unreachable until the lease of run v has expired.
func (w transferWorld) loseNode() {
	w.t.Helper()
	w.want("unreachable n1")
	w.want("clock 2m")
	w.want("expire v/1", "run.lost")
}

func TestSleepingServiceMovesAfterItsFailoverTime(t *testing.T) {
	w := newServiceWorld(t, "failover=600")
	w.sleep()
	w.backUp("")
	w.want("unreachable n1")
	due := w.store.View().Node("n1").Since.Add(10 * time.Minute)

	w.want("WakeService ID=nb by=ann", "run.pending")
	w.wantBlocked("Unless it's back by")
	_, at := nextFailover(w.store.View())
	expectEqual(t, "due", at, due)

	w.want("clock 10m")
	w.want("tick")
	w.wantMove("nothing had changed since")
}

func TestServiceKeepsItsVolumeUntilItHasANewPlace(t *testing.T) {
	w := newServiceWorld(t, "failover=60")
	w.backUp("")
	w.loseNode()
	w.want("tick")
	expectEqual(t, "volume", w.volume().ID, "v")

	w.want("reachable n1")
	w.want("place "+w.run().ID+"@n1", "run.assigned")
	expectEqual(t, "volume", w.run().Volume, "v")
}

func TestServiceWaitsForItsNode(t *testing.T) {
	t.Run("without a backup", func(t *testing.T) {
		w := newServiceWorld(t, "failover=60")
		w.loseNode()
		w.wantBlocked("because it has no backup")
		w.want("fence n1")
		w.wantBlocked("because it has no backup")
	})

	t.Run("while the backup is out of reach", func(t *testing.T) {
		w := newServiceWorld(t, "failover=60")
		w.backUp("")
		w.want("unreachable n2")
		w.loseNode()
		w.wantBlocked("its backup is on an unreachable node")
		w.want("reachable n2")
		w.wantMove()
	})

	t.Run("without failover", func(t *testing.T) {
		w := newServiceWorld(t, "")
		w.backUp("")
		w.want("unreachable n1")
		w.want("fence n1")
		w.wantBlocked("")
	})

	t.Run("that was cordoned for a reboot", func(t *testing.T) {
		w := newServiceWorld(t, "failover=600")
		w.sleep()
		w.backUp("")
		w.want("cordon n1")
		w.want("unreachable n1")
		w.want("WakeService ID=nb by=ann")
		w.wantBlocked("Unless it's back by")
	})
}

// An owner who restarts a hanging service abandons its run, which the node may not have stopped yet.
func TestServiceDoesNotMoveWhileAnAbandonedRunMayLive(t *testing.T) {
	abandon := func(w transferWorld) {
		w.backUp("")
		w.want("unreachable n1")
		w.want("restart nb run=r2 by=ann")
		w.want("clock 10m")
		w.want("tick", "abandoned")
	}

	t.Run("until the end of its grace period", func(t *testing.T) {
		w := newServiceWorld(t, "failover=900 grace=300")
		abandon(w)
		w.want("clock 9m")
		w.want("tick")
		w.wantBlocked("Unless it's back by")

		w.want("clock 1m")
		w.want("tick")
		w.wantMove()
	})

	t.Run("if it started without failover", func(t *testing.T) {
		w := newServiceWorld(t, "")
		policies := model.PolicyRequest{FailoverAfter: new(60)}
		w.apply(&UpdateInstance{ID: "nb", Policies: policies}, Caller{Principal: "ann", Role: model.RoleMember})
		abandon(w)
		w.wantBlocked("it may still be running there")

		w.want("fence n1")
		w.wantMove("is fenced")
	})
}

func TestServiceMovesAgainBeforeItsNextBackup(t *testing.T) {
	w := newServiceWorld(t, "failover=60")
	backup := w.backUp("")
	w.loseNode()
	w.wantMove()
	w.endMove("")

	w.want("unreachable n3")
	w.want("clock 2m")
	w.want("expire "+w.run().ID+"/1", "run.lost")
	w.want("place "+w.run().ID+"@n2", "run.volume_replaced", "aren't included")
	expectEqual(t, "backup", w.volume().Incoming.Backup, backup)
	expectEqual(t, "restarts", w.run().Restarts, 0)
}

// TestRandomServiceFailovers is like TestRandomTransfers, with services and with nodes that stay away long enough.
func TestRandomServiceFailovers(t *testing.T) {
	tier.Gate(t)
	seeds := uint64(40)
	if testing.Short() {
		seeds = 8
	}

	moves := 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newServiceWorld(t, "failover=60")
			w.backUp("")
			w.play("save")

			random := rand.New(rand.NewPCG(seed, 1))
			for step := range 250 {
				line := drawServiceLine(random, w.store.View(), fmt.Sprint("x", step))
				t.Log(line)
				moves += strings.Count(w.want(line), "moved to node")
				w.applyDueBackups(anyKind)
			}
		})
	}
	if moves < int(seeds)/2 {
		t.Errorf("only %d services moved in %d histories", moves, seeds)
	}
}

func drawServiceLine(random *rand.Rand, view View, newID string) string {
	pick := func(lines ...string) string { return lines[random.IntN(len(lines))] }
	inst := drawRow(random, slices.Collect(view.Services("w0")))
	if inst.ID == "" {
		options := pick("", " failover=60", " failover=60 gpus=1", " failover=900 grace=300")
		return "create " + newID + " serve=80 home=/home storage=1000 by=ann run=r" + newID + options
	}

	run := view.Run(inst.Run)
	if run == nil || random.IntN(2) == 0 {
		return drawTransferLine(random, view, newID)
	}

	node := pick("n1", "n2", "n3")
	meter := billing.Meters.Get(view, run.ID)
	crash := "report " + run.Node + " run=" + run.ID + ":failed"
	switch {
	case inst.IsSleeping():
		return "WakeService by=" + inst.Owner + " ID=" + inst.ID
	case run.Phase == model.PhasePending:
		return pick("tick", "clock 11m", "reachable "+node, nextLineOfRun(view, run, node), nextLineOfRun(view, run, node))
	case meter == nil || !run.Phase.IsActive():
		return "start " + inst.ID + " run=" + newID
	case view.Node(run.Node).Reachable && run.Phase != model.PhaseRunning:
		next := nextLineOfRun(view, run, node)
		return pick(next, next, next, next, next, crash)
	case view.Node(run.Node).Reachable:
		unreachable := "unreachable " + run.Node
		return pick(unreachable, unreachable, "report "+run.Node+" run="+run.ID+":stopped", "BackUpVolume ID="+run.Volume,
			pick(crash, "SleepService by="+inst.Owner+" ID="+inst.ID))
	}
	return pick(fmt.Sprintf("expire %s/%d", run.ID, meter.Lease.GrantNumber), "restart "+inst.ID+" run="+newID, "tick")
}
