package agent

import (
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

// The cluster moves a run that it hasn't seen starting, so a go-ahead alone must not start a process.
func TestNoStartUntilRecorded(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.configure(func() { c.failures = 1000 })
		d := h.startRun(t, nil)
		advance(time.Minute)
		if state := h.containers()["run-1"]; state != runtime.StateCreated {
			t.Errorf("while reports fail, the container is %s", state)
		}
		c.configure(func() { c.failures = 0 })
		advance(time.Minute)
		if got := c.phases("run-1"); got != "pulling, starting, running" {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
	})
}

func TestCrashDuringLocalRestart(t *testing.T) {
	for _, point := range []string{
		crashAfterRestartSaved, crashBeforeDelete, crashAfterDelete, crashAfterMount, crashAfterCreate, crashAfterStart, crashAfterStartSaved,
	} {
		t.Run(point, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				h.startRun(t, func(a *model.Assignment) { a.RestartPolicy = &model.RestartPolicy{Mode: model.RestartAlways} }).stop(t)
				first := h.startDaemon(point)
				advance(time.Minute)
				c.configure(func() { c.deaf = true })
				h.Exit("run-1", 1)
				advance(model.MinRestartDelay - time.Second)
				if isClosed(first.crashed) {
					t.Fatal("restarted before the delay was over")
				}
				<-first.done
				c.configure(func() { c.deaf = false })
				second := h.startDaemon("")
				advance(time.Minute)
				if r := c.runState("run-1"); len(r.starts) != 2 || r.message != model.MessageRunning+"; restarted 1 time while the node was offline" {
					t.Errorf("%d starts: %s", len(r.starts), r.message)
				}
				second.stop(t)
			})
		})
	}
}

func TestAttemptVariableCountsLocalRestarts(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, func(a *model.Assignment) {
			a.Attempt = 3
			a.RestartPolicy = &model.RestartPolicy{Mode: model.RestartAlways}
		})
		defer d.stop(t)

		h.cluster.configure(func() { h.cluster.deaf = true })
		h.Exit("run-1", 1)
		advance(time.Minute)

		created := h.createdSpecs()
		if len(created) != 2 {
			t.Fatalf("created %d containers, want 2", len(created))
		}
		for i, want := range []string{"BERTH_ATTEMPT=3", "BERTH_ATTEMPT=4"} {
			if !slices.Contains(created[i].Env, want) {
				t.Errorf("container %d lacks %s: %q", i, want, created[i].Env)
			}
		}
	})
}
