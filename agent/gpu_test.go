package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/retry"
	"berth/model"
)

// While the driver initialises the GPUs, the node waits and says why, once.
func TestDriverStarts(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		inventory, _ := h.gpus.Inventory(t.Context())
		h.gpus.Fail(gpu.ErrStarting)
		d := h.startDaemon("")
		advance(time.Minute)
		if ready := c.nodeReports().ready; ready == nil || ready.Ready || ready.Reason != "gpu_starting" ||
			!strings.Contains(ready.Message, "initializing GPUs") || d.Stats().Reports > 3 {
			t.Errorf("readiness: %+v, %d reports", ready, d.Stats().Reports)
		}
		h.gpus.Set(inventory)
		advance(retry.MaxBackoff)
		if ready := c.nodeReports().ready; !ready.Ready || len(c.nodeReports().devices.Devices) != 2 {
			t.Errorf("readiness afterwards: %+v", ready)
		}
		d.stop(t)
		c.check(t)
	})
}

// If a GPU fails, only this GPU is unhealthy: the node stays ready, and runs continue.
func TestGPUFails(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		inventory, _ := h.gpus.Inventory(t.Context())
		working := inventory
		inventory.Faults = map[string]gpu.Fault{uuid(1): gputest.LostFault(1)}
		h.gpus.Set(inventory)
		h.gpus.Emit(gpu.Event{UUID: uuid(1), Kind: gpu.EventLost})
		waitIdle() // no interval has to pass: the event causes the check
		_, health := c.volumeAndHealthReports()
		if len(health) != 1 || health[0].Device != uuid(1) || health[0].Reason != gpu.ReasonLost {
			t.Errorf("health: %+v", health)
		}
		h.gpus.Fail(fmt.Errorf("nvmlDeviceGetUUID: %w", gpu.ErrUnresponsive))
		advance(time.Minute)
		if r := c.runState("run-1"); !c.nodeReports().ready.Ready || r.Phase != model.PhaseRunning || len(h.containers()) != 1 {
			t.Errorf("ready %+v, run-1 is %s", c.nodeReports().ready, r.Phase)
		}
		h.gpus.Set(working)
		advance(hardwareInterval + reconcileInterval)
		if _, health = c.volumeAndHealthReports(); len(health) != 2 || health[1].Health != gpu.Healthy {
			t.Errorf("health: %+v", health)
		}
		d.stop(t)
		c.check(t)
	})
}

// A device is released when the driver shows no process of the run on it.
func TestADeviceIsReleasedWhenNothingUsesIt(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		h.cgroups(7, "/berth/run-1")
		h.cgroups(8, "/user.slice") // a foreign process doesn't delay the release
		h.gpus.SetProcesses(processOn(uuid(0), 7), processOn(uuid(0), 8), processOn(uuid(0), 9))
		c.stop("run-1", "user_stop")
		advance(killTimeout - time.Second)
		if r := c.runState("run-1"); r.Phase != model.PhaseStopped || !r.held[uuid(0)] || r.stuck[uuid(0)] {
			t.Errorf("at first: %s, held %v, stuck %v", r.Phase, r.held, r.stuck)
		}
		advance(retry.MaxBackoff)
		if r := c.runState("run-1"); !r.stuck[uuid(0)] || !strings.HasPrefix(r.stuckBy, "run finished, but the GPU driver still shows process 7 (python)") {
			t.Errorf("then: stuck %v: %s", r.stuck, r.stuckBy)
		}
		h.cgroups(7, "")
		advance(retry.MaxBackoff)
		if got := c.phases("run-1"); got != "pulling, starting, running, stopping, stopped, release "+uuid(0) {
			t.Errorf("phases: %s", got)
		}
		d.stop(t)
		c.check(t)
	})
}

// TestForeignProcessOnDeviceOfRun checks that operators see a process outside of berth on a GPU that a run holds, and
// that the run goes on.
func TestForeignProcessOnDeviceOfRun(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.cgroups(7, "/user.slice/session-1")
		h.cgroups(8, "/berth/run-1")
		d := h.startRun(t, nil)
		h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.MemoryUsed: 40 << 30}}) // memory of the run
		h.gpus.SetProcesses(processOn(uuid(0), 7), processOn(uuid(0), 8))
		advance(hardwareInterval + reconcileInterval)
		h.gpus.SetProcesses()
		advance(hardwareInterval + reconcileInterval)
		_, health := c.volumeAndHealthReports()
		if len(health) != 2 || health[0].Device != uuid(0) || health[0].Reason != gpu.ReasonHeldByOther || health[1].Health != gpu.Healthy {
			t.Errorf("health: %+v", health)
		}
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning {
			t.Errorf("the run is %s", r.Phase)
		}
		d.stop(t)
		c.check(t)
	})
}

func TestAProcessOfNobodyHereKeepsADeviceFromRuns(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.cgroups(7, "/user.slice/session-1")
		h.cgroups(8, "/berth/run-1")
		d := h.startRun(t, nil)
		h.gpus.SetProcesses(processOn(uuid(1), 7), processOn(uuid(0), 8))
		advance(hardwareInterval + reconcileInterval)
		_, health := c.volumeAndHealthReports()
		if len(health) != 1 || health[0].Device != uuid(1) || health[0].Reason != "held_by_other" || !strings.Contains(health[0].Message, "process 7 (python)") {
			t.Errorf("health: %+v", health)
		}
		d.stop(t)
		h.gpus.SetProcesses() // exited between two checks
		d = h.startDaemon("")
		advance(time.Second)
		want := model.DeviceHealth{Device: uuid(1), Health: gpu.Healthy}
		_, health = c.volumeAndHealthReports()
		if diff := cmp.Diff(want, health[len(health)-1]); diff != "" || len(health) != 2 {
			t.Errorf("%d reports: %s", len(health), diff)
		}
		d.stop(t)
		c.check(t)
	})
}

// A problem reported by the driver remains when a problem of another source ends.
func TestTheHealthOfDevices(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startDaemon("")
		waitIdle()
		last := func() string {
			_, health := c.volumeAndHealthReports()
			if len(health) == 0 {
				return "nothing"
			}
			return fmt.Sprintf("%d: %s %s", len(health), health[len(health)-1].Health, health[len(health)-1].Reason)
		}
		for _, step := range []struct {
			what string
			do   func()
			want string
		}{
			{"an application's fault", func() { h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 31}) }, "nothing"},
			{"off the bus", func() { h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 79}) }, "1: unhealthy xid_79"},
			{"somebody uses it", func() { h.cgroups(7, "/user.slice"); h.gpus.SetProcesses(processOn(uuid(0), 7)) }, "1: unhealthy xid_79"},
			{"nobody does", func() { h.gpus.SetProcesses() }, "1: unhealthy xid_79"},
			{"rows wait", func() {
				h.gpus.SetSamples(gpu.Sample{UUID: uuid(1), Values: map[gpu.Quantity]float64{gpu.RemapPending: 1}})
			}, "2: unhealthy row_remap_pending"},
			{"no row waits", func() { h.gpus.SetSamples(gpu.Sample{UUID: uuid(1), Values: map[gpu.Quantity]float64{}}) }, "3: healthy "},
			{"it is reset", func() {
				h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 0}})
			}, "4: healthy "},
		} {
			step.do()
			advance(hardwareInterval + reconcileInterval)
			if got := last(); got != step.want {
				t.Errorf("%s: %s, want %s", step.what, got, step.want)
			}
		}
		d.stop(t)
		c.check(t)
	})
}

// If the driver recommends recovery actions, the action decides about a GPU after an Xid, also if the driver chooses
// the action a moment after the Xid. Until then no run starts on the GPU.
func TestRecoveryActionDecides(t *testing.T) {
	action := func(values ...float64) gpu.Sample {
		r := gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.Power: 70}}
		for _, value := range values {
			r.Values[gpu.RecoveryAction] = value
		}
		return r
	}
	for name, test := range map[string]struct {
		xid    uint64
		before gpu.Sample
		later  gpu.Sample // 1 s after the event
		first  string     // fault at once
		want   string     // and in the end
	}{
		"none needed":        {48, action(0), action(0), "xid_48 worn", " "},
		"a reset":            {48, action(0), action(1), "xid_48 worn", "recovery_action broken"},
		"a fatal NVLink":     {145, action(0), action(1), "", "recovery_action broken"},
		"a harmless NVLink":  {145, action(0), action(0), "", ""},
		"worn":               {74, action(0), action(3), "xid_74 worn", "recovery_action worn"},
		"an old driver":      {48, action(), action(), "xid_48 broken", "xid_48 broken"},
		"old, runs go on":    {74, action(), action(), "xid_74 worn", "xid_74 worn"},
		"no answer any more": {119, action(0), action(), "xid_119 worn", "xid_119 broken"},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.gpus.SetSamples(test.before)
				d := h.startDaemon("")
				advance(time.Minute)
				last := func() string {
					_, health := h.cluster.volumeAndHealthReports()
					if len(health) == 0 {
						return ""
					}
					return health[len(health)-1].Reason + " " + string(health[len(health)-1].Severity)
				}
				h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: test.xid})
				advance(time.Second)
				if got := last(); got != test.first {
					t.Errorf("at once: %q, want %q", got, test.first)
				}
				h.gpus.SetSamples(test.later)
				h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 154})
				waitIdle() // no interval has to pass
				if got := last(); strings.HasPrefix(test.want, "recovery_action broken") && got != test.want {
					t.Errorf("with the action: %q, want %q", got, test.want)
				}
				advance(5 * time.Second)
				if got := last(); got != test.want {
					t.Errorf("in the end: %q, want %q", got, test.want)
				}
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// addSlice adds the MIG device MIG-1 to the first GPU.
func (h *host) addSlice() {
	inventory, _ := h.gpus.Inventory(h.t.Context())
	slice := inventory.Devices[0]
	slice.UUID, slice.Parent = "MIG-1", uuid(0)
	inventory.Devices = append(inventory.Devices, slice)
	h.gpus.Set(inventory)
}

// The fault of a GPU is the fault of its MIG devices too, and ends with the fault of the GPU.
func TestFaultOfGPUWithSlices(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.addSlice()
		d := h.startDaemon("")
		waitIdle()
		h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 48})
		waitIdle()
		_, health := h.cluster.volumeAndHealthReports()
		if len(health) != 2 || health[1].Device != "MIG-1" || health[1].Severity != gpu.Broken || !strings.Contains(health[1].Message, "device clear MIG-1") {
			t.Errorf("%+v", health)
		}
		h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 0}})
		advance(time.Minute)
		if _, health = h.cluster.volumeAndHealthReports(); len(health) != 4 || health[3].Health != gpu.Healthy {
			t.Errorf("after a reset: %+v", health)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestRepairedGPU checks each event that ends the fault of an Xid if the driver recommends no
// recovery action. A restart of the daemon alone doesn't end the fault.
func TestRepairedGPU(t *testing.T) {
	for name, test := range map[string]struct {
		repair func(t *testing.T, h *host)
		healed bool
	}{
		"nothing":             {func(*testing.T, *host) {}, false},
		"a reloaded driver":   {func(_ *testing.T, h *host) { h.gpus.ReloadDriver("550.54.15/2") }, true},
		"a reboot":            {func(_ *testing.T, h *host) { h.conf = func(c *Config) { c.BootID = "boot-2" } }, true},
		"an operator's order": {func(_ *testing.T, h *host) { h.cluster.clearDevice(uuid(0)) }, true},
		"a reset of a lost GPU": {func(t *testing.T, h *host) {
			working, _ := h.gpus.Inventory(t.Context())
			lost := working
			lost.Faults = map[string]gpu.Fault{uuid(0): gputest.LostFault(0)}
			h.gpus.Set(lost)
			d := h.startDaemon("")
			advance(time.Minute)
			d.stop(t)
			h.gpus.Set(working)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				d := h.startDaemon("")
				waitIdle()
				h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 79})
				advance(time.Second)
				d.stop(t)
				test.repair(t, h)
				for range 2 { // a fault that has ended doesn't return
					d = h.startDaemon("")
					advance(time.Minute)
					_, health := h.cluster.volumeAndHealthReports()
					if last := health[len(health)-1]; (last.Health == gpu.Healthy) != test.healed {
						t.Errorf("%+v", health)
					}
					d.stop(t)
				}
				h.cluster.check(t)
			})
		})
	}
}

// TestClearedGPU checks that the order of an operator makes the driver call a failed GPU again at once, but only
// once for each order.
func TestClearedGPU(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startDaemon("")
		waitIdle()
		h.cluster.clearDevice(uuid(0))
		for range 2 {
			waitIdle()
			if got := h.gpus.Retries(); got != 1 {
				t.Errorf("%d retries", got)
			}
			d.stop(t)
			d = h.startDaemon("")
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Neither a restart of berthd nor an operator's order makes a GPU with a permanent defect healthy, even for a moment.
func TestDefectKeepsAGPUOutOfService(t *testing.T) {
	for reason, values := range map[string]map[gpu.Quantity]float64{
		gpu.ReasonRemapFailed:        {gpu.RemapFailed: 1},
		gpu.ReasonSRAMLimit:          {gpu.SRAMLimitExceeded: 1},
		gpu.ReasonMemoryUnrepairable: {gpu.MemoryUnrepairable: 1},
		gpu.ReasonRetiredPagesLimit:  {gpu.RetiredPagesCorrected: 64},
	} {
		t.Run(reason, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), Values: values})
				d := h.startDaemon("")
				advance(5 * time.Minute)

				d.stop(t)
				d = h.startDaemon("")
				advance(5 * time.Minute)

				h.cluster.clearDevice(uuid(0))
				advance(5 * time.Minute)
				d.stop(t)

				found := false
				_, reports := h.cluster.volumeAndHealthReports()
				for _, report := range reports {
					if report.Device != uuid(0) {
						continue
					}

					hasDefect := report.Health == gpu.Unhealthy && report.Reason == reason
					if found && !hasDefect {
						t.Errorf("after the defect was found, the node reported %+v", report)
					}
					found = found || hasDefect
				}
				if !found {
					t.Errorf("the defect wasn't reported: %+v", reports)
				}
				h.cluster.check(t)
			})
		})
	}
}
