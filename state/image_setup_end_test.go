package state

import (
	"strings"
	"testing"

	"berth/model"
)

// newSetupWorld returns a world in which ann's setup job s is running.
func newSetupWorld(t *testing.T) arrayWorld {
	w := arrayWorld{newWorld(t)}
	w.play("init\nreport n1 facts ready\nmember w0 ann")
	w.want("create s kind=job setup home=/data policy=delete run=rs by=ann on=n1", "ok s")
	w.want("report n1 run=rs:running", "run.running")
	return w
}

// waitingShapes holds a command for each shape of instance that can wait for a setup. All of them create d.
var waitingShapes = map[string]string{
	"job":      "create d kind=job built-by=s run=rd by=ann",
	"array":    "create d kind=job built-by=s array=0-1 run=rd by=ann",
	"gang":     "gang d kind=job members=2 built-by=s run=rd by=ann",
	"notebook": "create d built-by=s run=rd by=ann",
}

func TestWaitEndsWithItsSetup(t *testing.T) {
	endings := map[string]string{
		"failed":   "report n1 run=rs:failed",
		"canceled": "stop s by=ann\nreport n1 run=rs:stopped",
		"deleted":  "delete s by=ann",
	}
	for shape, create := range waitingShapes {
		for ending, commands := range endings {
			t.Run(shape+" "+ending, func(t *testing.T) {
				w := newSetupWorld(t)
				w.want(create, "ok d")
				w.play(commands)

				d := w.store.View().Instance("d")
				expectEqual(t, "status", d.Status, model.StatusFailed)
				expectEqual(t, "reason", d.Reason, "setup_failed")
				w.want("start d run=again by=ann", "can't start d: the setup of d")
			})
		}
	}
}

func TestJobOutlastsAFailedSave(t *testing.T) {
	for _, shape := range []string{"job", "array", "gang"} {
		w := newSetupWorld(t)
		w.want(waitingShapes[shape], "ok d")
		w.play("report n1 run=rs:succeeded\nstop s by=ann")
		expectEqual(t, shape+" waits", w.store.View().Instance("d").AwaitsDependencies(), true)

		w.want("create new name=d kind=job run=rn by=ann", "replaced after its setup failed", "renamed to d-v1")
	}
}

func TestFailedSetupExpiresAfterADay(t *testing.T) {
	for name, commands := range map[string]string{
		"failed run":   "report n1 run=rs:failed",
		"failed save":  "report n1 run=rs:succeeded\nstop s by=ann",
		"removed user": "report n1 run=rs:succeeded\nRemoveUser User=ann",
	} {
		t.Run(name, func(t *testing.T) {
			w := newSetupWorld(t)
			w.play(commands)

			w.play("clock 19h\ntick")
			expectEqual(t, "status before its day is over", w.store.View().Instance("s").Status, model.StatusFailed)

			w.play("clock 6h\ntick")
			expectEqual(t, "the setup is gone", w.store.View().Instance("s") == nil, true)
			expectEqual(t, "its volume is being deleted", w.store.View().Volume("rs").Purging, true)
		})
	}
}

// One warning covers several jobs, but each has its own notice period.
func TestWarningDoesNotPostponeASetup(t *testing.T) {
	w := newSetupWorld(t)
	w.play("create old kind=job run=ro by=ann\nstop old by=ann")
	w.play("clock 1992h\nreport n1 run=rs:failed") // a week before old expires
	expiry := w.store.View().Instance("s").ExpiresAt

	w.want("tick", "instance.expires_soon old")
	expectEqual(t, "expiry", w.store.View().Instance("s").ExpiresAt, expiry)
}

func TestCancelingTheLastJobCancelsItsSetup(t *testing.T) {
	for _, shape := range []string{"job", "array", "gang"} {
		for _, cancel := range []string{"stop", "delete"} {
			w := newSetupWorld(t)
			w.want(waitingShapes[shape], "ok d")
			w.want("create other kind=job built-by=s run=ro by=ann", "ok other")

			w.want(cancel+" other by=ann", "ok other")
			expectEqual(t, "the setup that d needs", w.store.View().Instance("s").Desired, model.DesiredRunning)

			w.want(cancel+" d by=ann", "also canceled s", "run.stop_requested rs")
		}
	}
}

func TestSetupOutlastsItsDependents(t *testing.T) {
	const job = "create d kind=job built-by=s run=rd by=ann\n"
	for name, commands := range map[string]string{
		"restarted job":          job + "restart d run=again by=ann",
		"only the save is left":  job + "report n1 run=rs:succeeded\nstop d by=ann",
		"a stopped notebook":     job + "create nb built-by=s by=ann\nstop d by=ann",
		"notebook gets replaced": "create nb built-by=s run=rn by=ann\ndelete nb by=ann",
	} {
		w := newSetupWorld(t)
		w.play(commands)

		setup := w.store.View().Instance("s")
		expectEqual(t, name, setup.Desired == model.DesiredRunning && !setup.IsEndedJob(), true)
	}
}

func TestNewSetupTakesTheNameOfOneThatIsEnding(t *testing.T) {
	const create = "create new name=s kind=job setup run=rn by=ann"
	for _, ending := range []string{"stop s by=ann", "report n1 run=rs:succeeded"} {
		w := newSetupWorld(t)
		w.want(create, "exists")

		w.play(ending)
		w.want("create plain name=s kind=job run=rp by=ann", "exists")
		w.want(create, "ok new", "renamed to s-v1")
		expectEqual(t, "the old setup has ended", w.store.View().Instance("s").IsEndedJob(), false)
	}
}

// The instance got its image and started after the snapshot was taken.
func TestOrphanWithoutItsSetupImageIsNotAdopted(t *testing.T) {
	w := newSetupWorld(t)
	w.play("create d built-by=s gpus=1 run=rd by=ann\nsave\nrestore-saved")
	w.play("report n1 facts ready gpus=GPU-0 orphans=later@1.9/d:GPU-0 started=2")
	w.want("adopt n1 later", "can't adopt container later: d has no setup image")
}

func TestRemovingASetupImageNamesTheJobsThatLoseIt(t *testing.T) {
	w := arrayWorld{startSetupWorld(t, "create train kind=job built-by=s run=rt")}
	w.mustFinishSetup(model.SetupImage{})
	w.play("stop train")

	job := w.store.View().Instance("train")
	removal := &SetWorkspaceImageNames{
		Workspace: job.Workspace,
		Owner:     job.Owner,
		Images:    []NamedImage{{Reference: job.Spec.Image}},
	}
	out := w.propose(removal, Caller{Role: model.RoleSystem})
	if !strings.Contains(out, "1 finished job can no longer be restarted: train") {
		t.Errorf("the event doesn't name the job:\n%s", out)
	}
}

func TestFailedSetupDoesNotRestartItsDependents(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\ncreate s kind=job setup run=rs on=n1")
	w.play("create job kind=job built-by=s restart=on-failure run=rj\ncreate box built-by=s restart=always run=rb")
	w.play("report n1 run=rs:failed")

	for _, id := range []string{"job", "box"} {
		inst := w.store.View().Instance(id)
		expectEqual(t, id+"'s status", inst.Status, model.StatusFailed)
		expectEqual(t, id+"'s attempts", inst.Attempts, 1)
	}
}
