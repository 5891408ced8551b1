package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// useTimeout limits CheckUnused.
const useTimeout = 5 * time.Second

// CheckUnused returns an error while the driver shows a process of the run on one of its devices, or doesn't answer. If
// the run has had a process (hasRun), the memory of the devices must be free too.
func (m *Manager) CheckUnused(ctx context.Context, run string, releases []model.DeviceRelease, hasRun bool) error {
	if len(releases) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, useTimeout)
	defer cancel()

	processes, err := m.processesUnlessSlow(ctx)
	if err != nil {
		return fmt.Errorf("list GPU processes: %w", err)
	}

	var users []string
	for _, p := range processes {
		if !slices.ContainsFunc(releases, func(r model.DeviceRelease) bool { return r.Device == p.UUID }) {
			continue
		}
		if process, ok := m.cfg.ProcessOf(p.PID); ok && strings.Contains(process.Cgroup, run) {
			users = append(users, fmt.Sprintf("process %d (%s) on %s", p.PID, process.Command, m.nameOfGPU(p.UUID)))
		}
	}

	if len(users) > 0 {
		return errors.New("run finished, but the GPU driver still shows " + strings.Join(users, ", "))
	}

	inventory := m.inventory.Load()
	if !hasRun || inventory == nil {
		return nil
	}

	uses := m.readDeviceUse(ctx, inventory, processes)
	for _, r := range releases {
		if fault := m.findLeftMemory(inventory, r.Device, uses[r.Device]); fault != (gpu.Fault{}) {
			return FaultError{fault.Text}
		}
	}
	return nil
}

// FaultError means that a fault of a device prevents its release.
type FaultError struct{ message.Text }

func (e FaultError) Error() string { return e.Message }

// findLeftMemory returns a fault if the last run on a device has left memory in use. The check is skipped while another
// run or a process outside of berth uses the device. If the driver doesn't answer, the latest measurement counts.
func (m *Manager) findLeftMemory(inventory *gpu.Inventory, device string, use deviceUse) (fault gpu.Fault) {
	if use.memory == memoryUnknown || use.foreign != "" || len(m.host.Checkpoint.DeviceHolders(device)) > 1 {
		return gpu.Fault{}
	}
	load := m.driverLoadID() // an id that changes at each reboot, and each time the driver is loaded
	m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		use.recordLeftMemory(h, load)
		if h.Memory.LeftMiB > 0 {
			fault = newMemoryFault(inventory.GPUIndex(device), device, h.Memory.LeftMiB, h.Memory.MiB)
		}
	})
	return fault
}
