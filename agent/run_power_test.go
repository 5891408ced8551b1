package agent

import (
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

func TestEndIsRecordedAfterSync(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startPrepared(t, nil)
		release := h.volumes.Block("Sync")
		h.cluster.stop("run-1", "user_stop")
		waitIdle()
		if err := h.Kill(t.Context(), "run-1"); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		if h.cluster.runState("run-1").Phase.IsTerminal() || d.checkpoint.End("run-1") != nil {
			t.Error("the run ended before its files were durable")
		}
		release()
		advance(time.Second)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseStopped {
			t.Errorf("%s (%s)", r.Phase, r.message)
		}
		d.stop(t)
	})
}

func TestFailedRunGetsItsImageChecked(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		const reference = "registry.lab/train:1"
		digest := h.Offer(runtimetest.Remote{Reference: reference})
		withImage := func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = reference, digest }
		d := h.startRun(t, withImage)
		want := func(run string, phase model.Phase) {
			t.Helper()
			advance(time.Second)
			if r := h.cluster.runState(run); r.Phase != phase {
				t.Errorf("%s is %s (%s), want %s", run, r.Phase, r.message, phase)
			}
		}
		h.FailNext("CheckImage", runtime.ErrNotFound)
		release := h.Block("Pull")
		h.cluster.place("unchecked", withImage)
		want("unchecked", model.PhaseRunning)
		if err := h.Kill(t.Context(), "run-1"); err != nil {
			t.Fatal(err)
		}
		want("run-1", model.PhaseFailed)
		h.cluster.place("checked", withImage)
		want("checked", model.PhasePulling)
		release()
		want("checked", model.PhaseRunning)
		d.stop(t)
	})
}
