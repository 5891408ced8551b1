package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/samples"
	"berth/gpu"
	"berth/model"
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
