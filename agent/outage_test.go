package agent

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/checkpoint"
	"berth/internal/retry"
	"berth/model"
	"berth/model/process"
	"berth/runtime"
)

// The end of a run doesn't wait for the deletion of its container, but its GPU does.
func TestEndOfAnUndeletableContainer(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		repeat(int(deleteTimeout/retry.MaxBackoff)+20, func() { h.FailNext("Delete", errors.New("snapshot: device or resource busy")) })
		h.Exit("run-1", 0)
		waitIdle()
		r := c.runState("run-1")
		if r.Phase != model.PhaseSucceeded || r.reason != "exited" || !r.held[uuid(0)] || r.stuck[uuid(0)] {
			t.Fatalf("at first: %s (%s: %s), held %v, stuck %v", r.Phase, r.reason, r.message, r.held, r.stuck)
		}
		advance(deleteTimeout - time.Second)
		if r := c.runState("run-1"); r.stuck[uuid(0)] {
			t.Errorf("stuck while a volume move may still be retrying: %s", r.stuckBy)
		}
		advance(2 * retry.MaxBackoff)
		if r := c.runState("run-1"); !r.held[uuid(0)] || !r.stuck[uuid(0)] {
			t.Errorf("later: held %v, stuck %v", r.held, r.stuck)
		}
		d.stop(t)
		d = h.startDaemon("")
		advance(2 * time.Minute)
		if got := c.phases("run-1"); got != "pulling, starting, running, succeeded, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		if left := h.containers(); len(left) != 0 || d.Stats().Kills != 0 {
			t.Errorf("left: %v, stats %+v", left, d.Stats())
		}
		d.stop(t)
		c.check(t)
	})
}

// During an outage of the runtime the end of the run doesn't change either.
func TestEndDuringAnOutageOfTheRuntime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		repeat(4, func() { h.FailNext("Delete", runtime.ErrUnavailable) })
		repeat(8, func() { h.FailNext("Inspect", runtime.ErrUnavailable) })
		h.Exit("run-1", 0)
		advance(time.Minute)
		if got := h.cluster.phases("run-1"); got != "pulling, starting, running, succeeded, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A stored end isn't replaced by a later state of the container.
func TestStoredEndOfAStuckContainer(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.unkillable = true
		h.startRun(t, nil).stop(t)
		kept, err := checkpoint.Open(filepath.Join(h.dir, "agent.json"))
		if err != nil {
			t.Fatal(err)
		}
		a := c.runState("run-1").Assignment
		if err := kept.SaveEnd(*newEndReport(&a, model.PhaseSucceeded, model.ReasonExited, "exit code 0")); err != nil {
			t.Fatal(err)
		}
		h.Stick("run-1", true)
		d := h.startDaemon("")
		advance(time.Minute)
		if r := c.runState("run-1"); r.Phase != model.PhaseSucceeded || !r.stuck[uuid(0)] || !r.held[uuid(0)] {
			t.Errorf("%s (%s), held %v, stuck %v", r.Phase, r.reason, r.held, r.stuck)
		}
		h.Stick("run-1", false)
		advance(time.Minute)
		if got := c.phases("run-1"); got != "pulling, starting, running, succeeded, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		c.check(t)
	})
}

// While the runtime is down a stop sends no SIGTERM, but SIGKILL after the grace.
// The end is recorded when the runtime answers again.
func TestAStopWithoutARuntime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		h.goDown()
		advance(time.Minute)
		c.stop("run-1", "user_stop")
		advance(30*time.Second - time.Millisecond)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopping || r.reason != "term_failed" || h.containers()["run-1"] != runtime.StateRunning {
			t.Errorf("in grace: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		advance(time.Millisecond)
		if h.containers()["run-1"] != runtime.StateExited {
			t.Error("not killed at the end of its grace")
		}
		advance(time.Hour)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopping || r.reason != "killed" || !r.held[uuid(0)] || r.stuck[uuid(0)] {
			t.Errorf("killed: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		if kills := d.Stats().Kills; kills != 1 {
			t.Errorf("%d kills", kills)
		}
		h.startRuntime()
		advance(reconcileInterval)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopped || *r.end.ExitCode != 137 || r.listed() {
			t.Errorf("with the runtime back: %s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
		c.check(t)
	})
}

// A hanging runtime delays SIGKILL by at most inspectTimeout.
func TestAStopWithARuntimeThatHangs(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.StopGrace = 20 })
		releaseSignal, releaseInspect := h.Block("Signal"), h.Block("Inspect")
		h.cluster.stop("run-1", "user_stop")
		advance(20*time.Second + inspectTimeout)
		if h.containers()["run-1"] != runtime.StateExited {
			t.Error("not killed")
		}
		releaseSignal()
		releaseInspect()
		advance(2 * inspectTimeout)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseStopped || r.listed() {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A run without a stop order survives an outage of the runtime.
func TestARunOutlivesAnOutageOfTheRuntime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		h.goDown()
		advance(time.Hour)
		h.startRuntime()
		advance(time.Minute)
		if got := h.cluster.phases("run-1"); got != "pulling, starting, running" || h.containers()["run-1"] != runtime.StateRunning {
			t.Errorf("phases: %s; %v", got, h.containers())
		}
		h.Exit("run-1", 0)
		advance(time.Second)
		if r := h.cluster.runState("run-1"); r.Phase != model.PhaseSucceeded {
			t.Errorf("%s (%s: %s)", r.Phase, r.reason, r.message)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Create isn't retried in a busy loop when leftovers of the id exist.
func TestLeftoversOfAnIDAreAnAttempt(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		repeat(2, func() { h.FailNext("Create", runtime.ErrExists) })
		d := h.startRun(t, nil)
		if n := len(h.createdSpecs()); n != 0 {
			t.Errorf("%d containers made without a pause", n)
		}
		advance(time.Second)
		if got := h.cluster.phases("run-1"); got != "pulling, starting, running" {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Runtime errors may quote the environment. No report, log or file has the secrets.
func TestRuntimeErrorsAreRedacted(t *testing.T) {
	const secret = "hunter2-\"SECRET\"\n"
	quoting := fmt.Errorf("runc: %q: contains NUL", "A=p\x00"+secret)
	for name, order := range map[string]func(h *host, a *model.Assignment){
		"images": func(h *host, a *model.Assignment) {
			a.Spec.ImageDigest = "sha256:00"
			h.FailNext("Images", quoting)
		},
		"create": func(h *host, _ *model.Assignment) { repeat(3, func() { h.FailNext("Create", quoting) }) },
		"look": func(h *host, _ *model.Assignment) {
			h.FailNext("Start", runtime.ErrUnavailable)
			h.FailNext("Inspect", quoting)
		},
		"start":  func(h *host, _ *model.Assignment) { h.FailNext("Start", quoting) },
		"term":   func(h *host, _ *model.Assignment) { h.FailNext("Signal", quoting) },
		"kill":   func(h *host, a *model.Assignment) { command("ignore-term")(a); h.FailNext("Kill", quoting) },
		"delete": func(h *host, _ *model.Assignment) { repeat(20, func() { h.FailNext("Delete", quoting) }) },
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				var log, said bytes.Buffer
				h.log = &log
				h.cluster.reported = func(report model.RunReport) { fmt.Fprintln(&said, report.Reason, report.Message) }
				d := h.startRun(t, func(a *model.Assignment) {
					order(h, a)
					a.Spec.Env = []process.EnvVar{{Name: "A", Value: "p\x00${token}"}}
					a.Secrets = map[string]model.Secret{"token": model.NewSecret(secret)}
				})
				advance(time.Minute)
				h.cluster.edit("run-1", func(r *clusterRun) { r.Desired, r.Secrets = model.RunDesiredStopped, nil })
				advance(time.Minute)
				d.stop(t)
				kept, _ := os.ReadFile(filepath.Join(h.dir, "agent.json")) // a missing log is an empty one
				everything := log.String() + said.String() + string(kept)
				if strings.Contains(everything, "hunter2") {
					t.Errorf("in clear: %s", everything)
				}
				if !strings.Contains(everything, "contains NUL") || !strings.Contains(everything, "[redacted]") {
					t.Errorf("the runtime's words are lost: %s", everything)
				}
			})
		})
	}
}

// All servers are down for half an hour. Only the run with a deadline ends.
func TestARunOutlivesAnOutageOfAllServers(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		c.place("leased", withLease(time.Minute), uuid(1))
		waitIdle()
		c.grant("leased", h.boottime().Milliseconds())
		waitIdle()
		began := h.containers()
		c.configure(func() { c.deaf = true })
		advance(30 * time.Minute)
		now := h.containers()
		if began["run-1"] != runtime.StateRunning || now["run-1"] != runtime.StateRunning {
			t.Errorf("the run without a deadline: %s, then %s", began["run-1"], now["run-1"])
		}
		if began["leased"] != runtime.StateRunning || now["leased"] == runtime.StateRunning {
			t.Errorf("the run with a deadline: %s, then %s", began["leased"], now["leased"])
		}
		c.applyEntry(func() { c.deaf = false })
		advance(time.Minute)
		c.checkPhase(t, "run-1", model.PhaseRunning, "running")
		d.stop(t)
		c.check(t)
	})
}

// Whoever sees that a run has finished can read its whole log.
func TestEndWaitsForTheLogWriter(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		logs := filepath.Dir(d.LogPath("run-1"))
		writer, err := os.Open(logs)
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.FcntlFlock(writer.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil { // all logs
			t.Fatal(err)
		}
		h.Exit("run-1", 0)
		advance(time.Second)
		before := h.cluster.runState("run-1").Phase
		writer.Close()
		advance(10 * time.Millisecond)
		if after := h.cluster.runState("run-1").Phase; before != model.PhaseRunning || after != model.PhaseSucceeded {
			t.Errorf("%s while the log is being written, then %s", before, after)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}
