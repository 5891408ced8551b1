package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/samples"
	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

func quarterOfGPU(a *model.Assignment) {
	a.Resources.GPUCount, a.Resources.GPUFraction, a.Devices[0].Milli = 1, 250, 250
}

// startNeighbours starts run-1 with the processes 7 and 8, and run-2 with process 9, on one GPU.
func (h *host) startNeighbours(t *testing.T) *daemon {
	t.Helper()
	inventory, _ := h.gpus.Inventory(t.Context())
	inventory.Devices[0].MemoryMiB = 80000
	h.gpus.Set(inventory)
	h.cgroups(7, "/berth/run-1")
	h.cgroups(8, "/berth/run-1/run-2") // the program has named a cgroup after its neighbour
	h.cgroups(9, "/berth/run-2")
	d := h.startRun(t, quarterOfGPU)
	h.cluster.place("run-2", quarterOfGPU, uuid(0))
	waitIdle()
	return d
}

func (h *host) useGPUMemory(mibByProcess ...int64) {
	var list []gpu.Process
	for i, mib := range mibByProcess {
		list = append(list, gpu.Process{UUID: uuid(0), PID: 7 + i, UsedMiB: mib})
	}
	h.gpus.SetProcesses(list...)
}

// takeHistory returns the reports since the last call.
func (c *fakeCluster) takeHistory() (history []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	history, c.history = c.history, nil
	return history
}

func TestGPUMemoryAboveTheFractionIsReported(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startNeighbours(t)
		expect := func(want string, mibByProcess ...int64) {
			t.Helper()
			c.takeHistory()
			h.useGPUMemory(mibByProcess...)
			advance(samples.Interval)
			if got := strings.Join(c.takeHistory(), ", "); got != want {
				t.Errorf("with processes of %v MiB, the reports are %q, want %q", mibByProcess, got, want)
			}
		}
		expect("", 20000, 768, 100)
		expect("run-1 uses 20769 MiB", 20000, 769, 100)
		c.applyEntry(func() {
			r := c.runs["run-1"]
			r.Warnings, r.modified = []model.Warning{{Reason: model.ReasonOverGPUFraction}}, c.at.Index
		})
		waitIdle()
		expect("", 100, 0, 100) // the size of a process is unknown
		expect("run-1 uses 200 MiB", 100, 100, 100)
		d.stop(t)
	})
}

// The node measures before a start and after a failure, since a run can take the memory between two periodic measurements.
func TestNeighboursOfARunAboveItsFraction(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startNeighbours(t)
		c.takeHistory()
		h.useGPUMemory(79000)
		h.Exit("run-2", 1)
		advance(time.Second)
		history := c.takeHistory()
		if i := slices.Index(history, "run-1 uses 79000 MiB"); i < 0 || i > slices.Index(history, "run-2 failed") {
			t.Errorf("the cluster learns the cause of the failure too late: %q", history)
		}
		c.place("run-3", quarterOfGPU, uuid(0))
		advance(time.Second)
		if r := c.runState("run-3"); r.reason != model.ReasonGPUNotReady || !strings.Contains(r.message, "more memory than its fraction") {
			t.Errorf("the new run is %s: %s", r.Phase, r.message)
		}
		d.stop(t)
	})
}

func TestCutOffNodeWarnsAndStopsOveruse(t *testing.T) {
	for reason, test := range map[string]struct {
		unified bool
		limit   func(*model.Assignment)
		mostMiB int64
	}{
		model.ReasonOverGPUFraction: {false, quarterOfGPU, 20768},
		model.ReasonOverMemoryLimit: {true, func(a *model.Assignment) { a.Resources.MemoryMiB = 4096 }, 4096 - 64}, // the container uses 64 MiB
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			inventory, _ := h.gpus.Inventory(t.Context())
			inventory.Devices[0].MemoryMiB, inventory.Devices[0].UnifiedMemory = 80000, test.unified
			h.gpus.Set(inventory)
			h.cgroups(7, "/berth/run-1")
			c, d := h.cluster, h.startRun(t, test.limit)
			c.applyEntry(func() { c.deaf = true })
			use := func(mib int64, duration time.Duration) {
				t.Helper()
				h.useGPUMemory(mib)
				advance(duration)
				if n := h.notice("run-1"); n.Stopping != nil || (model.Warnings(n.Warnings).Of(reason) != nil) != (mib > test.mostMiB) {
					t.Fatalf("%s: with %d MiB, the notice is %+v", reason, mib, n)
				}
			}
			use(test.mostMiB+1, 3*time.Minute)
			use(test.mostMiB, 3*time.Minute)
			use(test.mostMiB+1, 2*time.Minute-time.Second)
			advance(time.Minute)
			if _, err := h.Inspect(t.Context(), "run-1"); err == nil {
				t.Errorf("%s: the container still exists", reason)
			}
			h.useGPUMemory()
			c.applyEntry(func() { c.deaf = false })
			advance(2 * time.Minute)
			if r := c.runState("run-1"); r.Phase != model.PhaseStopped || r.reason != reason {
				t.Errorf("%s: the run is %s (%s)", reason, r.Phase, r.reason)
			}
			d.stop(t)
		})
	}
}
