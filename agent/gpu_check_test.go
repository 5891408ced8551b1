package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/devices"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
)

// memoryOf returns the sample of a GPU with so many MiB in use.
func memoryOf(device string, mib int64) gpu.Sample {
	return gpu.Sample{UUID: device, Values: map[gpu.Quantity]float64{gpu.MemoryUsed: float64(mib << 20)}}
}

// A run goes back to the queue if one of its GPUs can't be used, and the GPU says why.
func TestGPUsAreCheckedBeforeAStart(t *testing.T) {
	for name, test := range map[string]struct {
		change func(h *host) // after the latest regular check
		say    string        // of the fault; empty: the run starts
	}{
		"idle":            {func(*host) {}, ""},
		"a little memory": {func(h *host) { h.gpus.SetSamples(memoryOf(uuid(0), 3+64)) }, ""},
		"leftover":        {func(h *host) { h.gpus.SetSamples(memoryOf(uuid(0), 3+65)) }, "68 MiB of memory is in use on GPU 0 (" + uuid(0) + ")"},
		"another GPU": {func(h *host) {
			h.gpus.SetProcesses(processOn(uuid(1), 7))
			h.gpus.SetSamples(memoryOf(uuid(1), 40960))
		}, ""},
		"unknown memory": {func(h *host) { h.gpus.SetSamples() }, ""},
		"stranger":       {func(h *host) { h.gpus.SetProcesses(processOn(uuid(0), 7)) }, "process 7 (python) is using GPU 0 (" + uuid(0) + ")"},
		"tolerated": {func(h *host) {
			h.gpus.SetProcesses(gpu.Process{UUID: uuid(0), PID: 8, UsedMiB: 500})
			h.gpus.SetSamples(memoryOf(uuid(0), 503))
		}, ""},
		"beside tolerated": {func(h *host) {
			h.gpus.SetProcesses(gpu.Process{UUID: uuid(0), PID: 8, UsedMiB: 500})
			h.gpus.SetSamples(memoryOf(uuid(0), 1503))
		}, "1003 MiB of memory"},
		"no CUDA": {func(h *host) {
			inventory, _ := h.gpus.Inventory(h.t.Context())
			inventory.Faults = map[string]gpu.Fault{uuid(0): {Reason: "cuda_unavailable", Text: message.New("/dev/nvidia-uvm is missing")}}
			h.gpus.Set(inventory)
		}, "/dev/nvidia-uvm is missing"},
		"broken":       {func(h *host) { h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: 79}) }, "fallen off the bus"},
		"driver hangs": {func(h *host) { h.gpus.Hang(true) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				h.conf = func(conf *Config) { conf.Devices.Tolerate = []string{"nvidia-cuda-mps-server"} }
				h.cgroups(7, "/user.slice")
				h.cgroups(8, "/system.slice")
				h.processes[8] = devices.Process{Command: "nvidia-cuda-mps", Cgroup: h.processes[8].Cgroup} // as the kernel cuts the name
				h.gpus.SetSamples(memoryOf(uuid(0), 3))
				d := h.startDaemon("")
				waitIdle()
				test.change(h)
				waitIdle() // until the agent has handled an event
				c.place("run-1", nil, uuid(0))
				advance(2*deviceCheckTimeout + time.Second)
				r := c.runState("run-1")
				_, health := c.volumeAndHealthReports()
				health = slices.DeleteFunc(health, func(h model.DeviceHealth) bool { return h.Device != uuid(0) || h.Reason == "" && len(h.Tolerated) > 0 })
				switch {
				case test.say == "" && (r.Phase != model.PhaseRunning || len(health) > 0):
					t.Errorf("%s (%s), health %+v", r.Phase, r.message, health)
				case test.say != "" && (r.reason != model.ReasonGPUNotReady || len(h.createdSpecs()) > 0 || r.held[uuid(0)] ||
					len(health) == 0 || !strings.Contains(health[0].Message, test.say) || !strings.Contains(r.message, "GPU 0 on alpha")):
					t.Errorf("%s (%s), health %+v", r.Phase, r.message, health)
				}
				h.gpus.Hang(false)
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// After a restart of berthd, the processes and the memory of a run aren't those of a stranger.
func TestRunIsNotForeignAfterARestart(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.cgroups(7, "/berth/run-1")
		h.gpus.SetSamples(memoryOf(uuid(0), 3))
		h.startRun(t, nil).stop(t)
		h.gpus.SetSamples(memoryOf(uuid(0), 40960))
		h.gpus.SetProcesses(processOn(uuid(0), 7))
		d := h.startDaemon("")
		advance(time.Minute)
		if _, health := h.cluster.volumeAndHealthReports(); len(health) > 0 {
			t.Errorf("health: %+v", health)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// A GPU isn't released while memory of the ended run is in use. The memory of other runs on a shared GPU doesn't count.
func TestMemoryThatARunLeaves(t *testing.T) {
	for name, test := range map[string]struct {
		left  int64 // MiB
		solve func(h *host)
		held  bool
	}{
		"nothing":           {3, nil, false},
		"as much as normal": {3 + 64, nil, false},
		"a little more":     {3 + 65, func(h *host) { h.gpus.SetSamples(memoryOf(uuid(0), 3)) }, true},
		"accepted":          {40960, func(h *host) { h.cluster.clearDevice(uuid(0)) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				h.gpus.SetSamples(memoryOf(uuid(0), 3))
				h.startRun(t, nil).stop(t)
				h.gpus.SetSamples(memoryOf(uuid(0), test.left))
				d := h.startDaemon("") // the checkpoint has the memory of the idle GPU
				waitIdle()
				c.stop("run-1", "user_stop")
				advance(killTimeout + retry.MaxBackoff)
				r := c.runState("run-1")
				if r.held[uuid(0)] != test.held || r.stuck[uuid(0)] != test.held {
					t.Errorf("held %v, stuck %v: %s", r.held, r.stuck, r.stuckBy)
				}
				if test.held {
					if !strings.Contains(r.stuckBy, "B of memory is in use on GPU 0 ("+uuid(0)+")") || !strings.Contains(r.stuckBy, "idle usage is 3 MiB") {
						t.Errorf("message: %s", r.stuckBy)
					}
					test.solve(h)
					advance(retry.MaxBackoff)
					if r = c.runState("run-1"); r.held[uuid(0)] {
						t.Errorf("afterwards still held: %s", r.stuckBy)
					}
				}
				advance(time.Minute)
				if _, health := c.volumeAndHealthReports(); len(health) > 0 {
					t.Errorf("health: %+v", health)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// On a shared GPU, the memory of a run is neither a reason against the start of another run nor against its release.
// The last run must leave the memory free.
func TestMemoryOfASharedGPU(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		half := func(a *model.Assignment) { a.Devices[0].Milli = 500 }
		h.gpus.SetSamples(memoryOf(uuid(0), 3))
		d := h.startDaemon("")
		waitIdle()
		c.place("run-1", half, uuid(0))
		waitIdle()
		h.gpus.SetSamples(memoryOf(uuid(0), 30000))
		c.place("run-2", half, uuid(0))
		advance(time.Second)
		if r := c.runState("run-2"); r.Phase != model.PhaseRunning {
			t.Errorf("the second run: %s (%s)", r.Phase, r.message)
		}
		c.stop("run-1", "user_stop")
		advance(time.Second)
		if r := c.runState("run-1"); r.held[uuid(0)] {
			t.Error("the first run isn't released")
		}
		c.stop("run-2", "user_stop")
		advance(killTimeout + retry.MaxBackoff)
		if r := c.runState("run-2"); !r.stuck[uuid(0)] {
			t.Error("the last run is released, though its memory is in use")
		}
		d.stop(t)
		c.check(t)
	})
}
