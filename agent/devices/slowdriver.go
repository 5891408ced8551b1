package devices

import (
	"context"
	"errors"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// noteSlowDriver gives all GPUs a notice (a message for operators that blocks no run) while the driver is slow.
func (m *Manager) noteSlowDriver(inventory *gpu.Inventory) {
	var notices []gpu.Notice
	if m.cfg.GPU.Status().IsSlow {
		notices = []gpu.Notice{{
			Reason: "driver_slow",
			Text: message.New("GPU driver is responding slowly, so faults and metrics may be delayed " +
				"and runs may start without a GPU check").
				Advise("Check the kernel log for driver errors and reboot the node if this continues"),
		}}
	}

	for _, d := range inventory.Devices {
		if d.Parent == "" {
			m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetNotices("driver", notices...) })
		}
	}
}

// processesUnlessSlow returns the processes on the devices. The list is empty if the driver works, but is too slow: then
// the start of a run and the release of its GPUs must not wait for the driver.
func (m *Manager) processesUnlessSlow(ctx context.Context) ([]gpu.Process, error) {
	processes, err := m.cfg.GPU.Processes(ctx)
	if errors.Is(err, gpu.ErrSlow) {
		return nil, nil
	}
	return processes, err
}
