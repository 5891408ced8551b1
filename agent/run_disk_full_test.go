package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"berth/agent/hostcheck"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// checkNothingCharged checks that run-1 has accrued no time so far.
func (c *fakeCluster) checkNothingCharged(t *testing.T) {
	t.Helper()
	last, ok := c.lastHeartbeat("run-1")
	if !ok || last.LivedMS != 0 || last.Unused != (model.UnusedTime{}) {
		t.Errorf("the wait is charged: %+v", last)
	}
}

// A full disk at any step of a start makes the run wait, free of charge, and leaves it its whole max duration.
func TestStartWaitsForDiskSpace(t *testing.T) {
	const attempts = 12 // longer than startTimeout and the max duration
	fromKernel := fmt.Errorf("write state: %w", syscall.ENOSPC)
	fromProgram := errors.New("runc: open state.json: no space left on device")
	for step, fail := range map[string]func(*host){
		"pull":    func(h *host) { h.FailNext("Pull", runtime.ErrNoSpace) },
		"volume":  func(h *host) { h.volumes.FailNext("Mount", runtime.ErrNoSpace) },
		"network": func(h *host) { h.networks.FailNext("Attach", fromKernel) },
		"create":  func(h *host) { h.FailNext("Create", runtime.ErrNoSpace) },
		"start":   func(h *host) { h.FailNext("Start", fromProgram) },
	} {
		t.Run(step, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				const reference = "registry.lab/train:1"
				digest := h.Offer(runtimetest.Remote{Reference: reference})
				pulled := func(a *model.Assignment) { a.Spec.Image, a.Spec.ImageDigest = reference, digest }
				d := h.startDaemon("")
				waitIdle()
				repeat(attempts, func() { fail(h) })
				h.networks.Serve("run-1", 8888, answerStatus(200))
				c.place("run-1", all(withEverything, pulled, command("ignore-term"), maxDuration(5*time.Minute)), uuid(0))

				advance(attempts*noSpaceDelay - time.Second)
				r := c.runState("run-1")
				if r.Phase.IsTerminal() || r.reason != reasonNoSpace || !strings.Contains(r.message, "waiting for disk space on node alpha") {
					t.Errorf("on a full disk: %s (%s: %s)", r.Phase, r.reason, r.message)
				}
				c.checkNothingCharged(t)

				advance(6 * time.Minute)
				c.checkPhase(t, "run-1", model.PhaseFailed, model.ReasonMaxDuration)
				c.checkLifetime(t, "run-1", 5*time.Minute)
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// A full disk that keeps the upload from being unpacked isn't blamed on the run's volume.
func TestUploadWaitsForDiskSpace(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		c.uploads = map[string]string{"run-1": "archive"}
		h.OnExec(runtime.HelperPath, func(context.Context, runtimetest.ExecCall) int { return 0 })
		repeat(4, func() { h.FailNext("Create", runtime.ErrNoSpace) }) // of the container that unpacks the upload
		d := h.startPrepared(t, withUpload)

		advance(4*noSpaceDelay - time.Second)
		c.checkPhase(t, "run-1", model.PhasePulling, reasonNoSpace)
		c.checkNothingCharged(t)
		advance(time.Minute)
		c.checkPhase(t, "run-1", model.PhaseRunning, reasonRunning)
		d.stop(t)
		c.check(t)
	})
}

// The other waits that a user can't cause are free as well.
func TestWaitsForTheNodeAreFree(t *testing.T) {
	for wait, cause := range map[string]func(*host){
		"runtime at create": func(h *host) { h.FailNext("Create", runtime.ErrUnavailable) },
		"runtime at start":  func(h *host) { h.FailNext("Start", runtime.ErrUnavailable) },
		"no address":        func(h *host) { h.networks.FailNext("Attach", runtime.ErrNoAddress) },
		"no port":           func(h *host) { h.networks.FailNext("Attach", runtime.ErrPortTaken) },
		"leader":            func(h *host) { h.cluster.configure(func() { h.cluster.grants = false }) },
	} {
		t.Run(wait, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.cluster.setGrants(true)
				repeat(1000, func() { cause(h) })
				d := h.startPrepared(t, withLease(time.Hour))
				advance(model.FreeStartupTime + 10*time.Second)
				h.cluster.checkNothingCharged(t)
				d.stop(t)
			})
		})
	}
}

// A run that's frozen on a full disk isn't charged, and gets that time back on its max duration.
func TestFrozenTimeIsFree(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var free atomic.Int64
		free.Store(50 << 30)
		h.conf = func(c *Config) {
			c.DiskSpace = func() (hostcheck.DiskSpace, error) {
				return hostcheck.DiskSpace{Free: free.Load(), Total: 100 << 30}, nil
			}
		}
		c := h.cluster
		d := h.startRun(t, all(command("ignore-term"), maxDuration(2*time.Minute)))
		advance(time.Minute)

		free.Store(1 << 20)
		advance(3 * time.Minute)
		c.checkPhase(t, "run-1", model.PhaseRunning, reasonRunning)

		free.Store(50 << 30)
		advance(2 * time.Minute)
		c.checkPhase(t, "run-1", model.PhaseFailed, model.ReasonMaxDuration)
		end := c.runState("run-1").end
		checkUnused(t, "frozen", end.Unused, 3*time.Minute, 0)
		if worked := milliseconds(end.LivedMS - end.Unused.BrokenMS); worked < 2*time.Minute || worked > 2*time.Minute+milliseconds(frozenStepMS) {
			t.Errorf("the run worked for %s, with a max duration of 2m", worked)
		}
		d.stop(t)
		c.check(t)
	})
}
