package agent

import (
	"testing"
	"time"

	"berth/agent/samples"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
	"berth/test/support/tier"
)

// setFault sets the fault of a GPU; the zero value repairs the GPU.
func (h *host) setFault(t *testing.T, device int, fault gpu.Fault) {
	t.Helper()
	inventory, err := h.gpus.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	inventory.Faults = map[string]gpu.Fault{}
	if fault != (gpu.Fault{}) {
		inventory.Faults[uuid(device)] = fault
	}
	h.gpus.Set(inventory)
	h.gpus.Emit(gpu.Event{UUID: uuid(device), Kind: gpu.EventLost})
	waitIdle()
}

func checkUnused(t *testing.T, what string, got model.UnusedTime, broken, idle time.Duration) {
	t.Helper()
	differs := func(ms int64, want time.Duration) bool {
		return (milliseconds(ms) - want).Abs() > hardwareInterval+samples.Interval
	}
	if differs(got.BrokenMS, broken) || differs(got.IdleMS, idle) {
		t.Errorf("%s: broken for %s, idle for %s; want %s and %s", what, milliseconds(got.BrokenMS), milliseconds(got.IdleMS), broken, idle)
	}
}

// The agent measures how long a GPU of a run was broken, and how long the GPUs were idle, also while the
// cluster can't be reached and over a restart of the daemon.
func TestUnusedTime(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		heartbeat := func() model.UnusedTime {
			last, _ := c.lastHeartbeat("run-1")
			return last.Unused
		}
		h.gpus.SetSamples(load(0, 0.5), load(1, 0.5))
		d := h.startDaemon("")
		waitIdle()
		c.place("run-1", nil, uuid(0), uuid(1))
		advance(10 * time.Minute)
		checkUnused(t, "in use", heartbeat(), 0, 0)

		h.setFault(t, 1, gpu.Fault{Reason: "row_remap_pending", Severity: gpu.Worn})
		advance(10 * time.Minute)
		h.setFault(t, 1, gpu.Fault{Reason: "held_by_other"})
		advance(10 * time.Minute)
		checkUnused(t, "a worn GPU, and a stranger's process", heartbeat(), 0, 0)

		h.setFault(t, 1, gputest.LostFault(1))
		advance(10 * time.Minute)
		checkUnused(t, "one of two GPUs is lost", heartbeat(), 10*time.Minute, 0)
		d.stop(t)
		advance(5 * time.Minute)
		d = h.startDaemon("")
		advance(5 * time.Minute)
		checkUnused(t, "the daemon was restarted", heartbeat(), 20*time.Minute, 0)

		h.setFault(t, 1, gpu.Fault{})
		h.gpus.SetSamples(load(0, 0.5), load(1, 0))
		advance(21 * time.Minute) // the first minute is a pause
		checkUnused(t, "one of two GPUs is idle", heartbeat(), 20*time.Minute, 10*time.Minute)
		h.gpus.SetSamples(load(0, 0.5), gpu.Sample{UUID: uuid(1), At: time.Now()})
		advance(10 * time.Minute)
		checkUnused(t, "an unknown utilization", heartbeat(), 20*time.Minute, 10*time.Minute)

		all, _ := h.gpus.Inventory(t.Context())
		missing := all
		missing.Devices = all.Devices[:1]
		h.gpus.Set(missing)
		advance(hardwareInterval + 10*time.Minute)
		checkUnused(t, "a GPU that the driver doesn't list", heartbeat(), 30*time.Minute, 10*time.Minute)
		h.gpus.Set(all)
		advance(hardwareInterval)

		h.setFault(t, 0, gpu.Fault{Reason: "xid_151", Severity: gpu.NodeDown})
		advance(10 * time.Minute)
		h.Exit("run-1", 1)
		advance(time.Second)
		checkUnused(t, "the end", c.runState("run-1").end.Unused, 40*time.Minute, 10*time.Minute)
		d.stop(t)
		c.check(t)
	})
}

// TestAcceptedFaultsAreCharged checks that no run works for free on a GPU with a fault that the operator and the
// run accept. A lost GPU stays free.
func TestAcceptedFaultsAreCharged(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		h.conf = func(c *Config) { c.Facts.OnFault = model.FaultObserve }
		h.gpus.SetSamples(load(0, 0.5), load(1, 0.5))
		d := h.startDaemon("")
		waitIdle()
		h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 142})
		waitIdle()
		h.cluster.place("run-1", nil, uuid(0))
		advance(10 * time.Minute)
		last, _ := h.cluster.lastHeartbeat("run-1")
		checkUnused(t, "an accepted fault", last.Unused, 0, 0)
		h.setFault(t, 0, gputest.LostFault(0))
		advance(10 * time.Minute)
		last, _ = h.cluster.lastHeartbeat("run-1")
		checkUnused(t, "a lost GPU", last.Unused, 10*time.Minute, 0)
		d.stop(t)
		h.cluster.check(t)
	})
}
