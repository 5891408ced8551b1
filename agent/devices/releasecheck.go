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

// useTimeout limits how long a check of the processes and memory on a device waits for the driver.
const useTimeout = 5 * time.Second

// CheckUnused checks that a finished run no longer uses the devices in releases. It returns an error if the driver
// still shows one of the run's processes on them, or doesn't answer. If the run's process ever started (hasRun), the
// devices' memory must be free too.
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

	var lingering []string
	for _, p := range processes {
		if !slices.ContainsFunc(releases, func(r model.DeviceRelease) bool { return r.Device == p.UUID }) {
			continue
		}
		if process, ok := m.cfg.ProcessOf(p.PID); ok && strings.Contains(process.Cgroup, run) {
			lingering = append(lingering,
				fmt.Sprintf("process %d (%s) on %s", p.PID, process.Command, m.nameOfGPU(p.UUID)))
		}
	}
	if len(lingering) > 0 {
		return errors.New("run finished, but the GPU driver still shows " + strings.Join(lingering, ", "))
	}

	inventory := m.inventory.Load()
	if !hasRun || inventory == nil {
		return nil
	}

	uses := m.readDeviceUse(ctx, inventory, processes)
	for _, r := range releases {
		if fault := m.findLeakedMemory(inventory, r.Device, uses[r.Device]); fault != (gpu.Fault{}) {
			return FaultError{fault.Text}
		}
	}
	return nil
}

// FaultError means that a device can't be released because it has a fault.
type FaultError struct{ message.Text }

func (e FaultError) Error() string { return e.Message }

// findLeakedMemory returns a fault if the last run on a device leaked memory. It skips the check if the device's memory
// use is unknown, or while another run or a process outside of berth is using the device. If the driver didn't answer,
// it uses the previous measurement.
func (m *Manager) findLeakedMemory(inventory *gpu.Inventory, device string, use deviceUse) (fault gpu.Fault) {
	usedOutsideBerth := use.foreign != ""
	if use.memory == memoryUnknown || usedOutsideBerth || len(m.host.Checkpoint.DeviceHolders(device)) > 1 {
		return gpu.Fault{}
	}

	load := m.driverLoadID()
	m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		use.recordLeakedMemory(h, load)
		if leaked := h.Memory.LeftMiB > 0; leaked {
			fault = newMemoryFault(inventory.GPUIndex(device), device, h.Memory.LeftMiB, h.Memory.MiB)
		}
	})
	return fault
}
