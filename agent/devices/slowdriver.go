package devices

import (
	"context"
	"errors"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// noteSlowDriver puts a notice on every GPU while the driver is slow, and removes it afterward. It doesn't block runs.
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
		if d.Parent == "" { // a whole GPU, not a MIG device
			m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetNotices("driver", notices...) })
		}
	}
}

// processesUnlessSlow returns the processes on all devices. If the driver works but is too slow, it returns an empty
// list, so that starting a run and releasing its GPUs don't have to wait.
func (m *Manager) processesUnlessSlow(ctx context.Context) ([]gpu.Process, error) {
	processes, err := m.cfg.GPU.Processes(ctx)
	if errors.Is(err, gpu.ErrSlow) {
		return nil, nil
	}
	return processes, err
}
