package devices

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// Nobody pays for a MIG device whose GPU is broken.
func TestSliceOfABrokenGPU(t *testing.T) {
	m := newTestManager(t, gpu.Info{UUID: "GPU-1"}, gpu.Info{UUID: "MIG-1", Parent: "GPU-1"})
	if m.IsBroken("MIG-1", false) {
		t.Error("the slice of a healthy GPU is broken")
	}
	m.updateHealth("GPU-1", func(h *checkpoint.DeviceHealth) { h.Sample = gpu.Fault{Reason: "ecc", Severity: gpu.Broken} })
	if !m.IsBroken("MIG-1", false) {
		t.Error("the slice of a broken GPU isn't broken")
	}
}

// hookedRuntime calls a function when it gets the node's devices.
type hookedRuntime struct {
	Runtime
	onSetDevices func()
}

func (r hookedRuntime) SetDevices(context.Context, []gpu.ContainerDevice) error {
	r.onSetDevices()
	return nil
}

// The cluster goes by a device's last report. A fault that appears while the inventory is being reported must not be
// overwritten by the health that the device had before.
func TestInventoryDoesNotHideANewFault(t *testing.T) {
	// With this many devices and rounds, the fault is likely to appear while their health is being read.
	inventory := gpu.Inventory{Devices: make([]gpu.Info, 20_000)}
	for i := range inventory.Devices {
		inventory.Devices[i].UUID = fmt.Sprint("GPU-", i)
	}

	for range 40 {
		m := newTestManager(t, inventory.Devices[0])
		m.cfg.GPU = &gputest.Fake{}

		var fault sync.WaitGroup
		m.host.Runtime = hookedRuntime{onSetDevices: func() {
			fault.Go(func() {
				m.updateHealth("GPU-0", func(h *checkpoint.DeviceHealth) {
					h.Sample = gpu.Fault{Reason: "ecc", Severity: gpu.Broken}
				})
			})
		}}
		if err := m.configure(t.Context(), &inventory); err != nil {
			t.Fatal(err)
		}
		fault.Wait()

		if got := lastReportedHealth(t, m, "GPU-0"); got != gpu.Unhealthy {
			t.Fatalf("the broken GPU was last reported as %s", got)
		}
	}
}

// lastReportedHealth returns what the cluster would conclude about a device from the queued reports.
func lastReportedHealth(t *testing.T, m *Manager, device string) (last gpu.Health) {
	record := func(_ context.Context, batch model.Report) error {
		for _, report := range batch.Health {
			if report.Device == device {
				last = report.Health
			}
		}
		return nil
	}

	// The queue sends this many reports in several batches, so wait for all of them.
	go m.host.Reports.Run(t.Context(), record)
	if err := m.host.Reports.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return last
}
