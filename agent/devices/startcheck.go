package devices

import (
	"context"
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// CheckBeforeStart returns the first fault of the GPUs of a run that hasn't started, and reports the fault: the driver or
// its files are missing, a process outside of berth uses the GPU, memory is in use, or fresh samples show a fault. Memory
// of other runs on a shared GPU counts only if it is above their share.
func (m *Manager) CheckBeforeStart(ctx context.Context, assignment *model.Assignment) (gpu.Fault, error) {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil {
		return gpu.Fault{}, err
	}

	var uses map[string]deviceUse
	// With a fault in the inventory, the driver may not answer any other question.
	if !slices.ContainsFunc(assignment.Devices, func(d model.DeviceAllocation) bool { return inventory.Faults[d.UUID] != gpu.Fault{} }) {
		processes, err := m.processesUnlessSlow(ctx)
		if err != nil {
			return gpu.Fault{}, err
		}
		if fault := m.findTakenFraction(ctx, &inventory, processes, assignment); fault != (gpu.Fault{}) {
			return fault, nil
		}
		uses = m.readDeviceUse(ctx, &inventory, processes)
		m.checkFreshSamples(ctx, &inventory, assignment.HasDevice)
	}

	// load identifies the present boot of the host and the latest loading of the driver.
	load := m.driverLoadID()
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		if !assignment.HasDevice(d.UUID) {
			continue
		}

		fault := inventory.Faults[d.UUID]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetDriver(fault, load) })
		if fault == (gpu.Fault{}) && uses != nil {
			use := uses[d.UUID]
			if len(m.host.Checkpoint.DeviceHolders(d.UUID)) != 1 {
				use.memory = memoryUnknown
			}
			fault = m.judgeUse(d, inventory.GPUIndex(d.UUID), use)
		}

		if fault == (gpu.Fault{}) {
			fault = m.findHardwareFault(assignment, d.UUID)
		}

		if fault != (gpu.Fault{}) {
			fault.Text = fault.Prefix("can't use %s: ", d.NameOn(m.host.Name))
			return fault, nil
		}
	}
	return gpu.Fault{}, nil
}

// findHardwareFault returns a fault of a device that the cluster may not have known when the cluster placed the run
// there. A fault doesn't count if it affects only work with other GPUs and the run has a single GPU, or if the policies
// of both the host and the run allow faulty GPUs.
func (m *Manager) findHardwareFault(assignment *model.Assignment, device string) gpu.Fault {
	fault := m.host.Checkpoint.Health(device).WorstFault()
	unaffected := fault.Severity == gpu.SingleGPUOnly && len(assignment.Devices) == 1 && assignment.Gang == nil
	if fault.StopsAllPrograms() {
		return fault
	}
	if fault.Severity == "" || unaffected || m.host.OnFault.AcceptsFaults(assignment.Spec.OnFault) {
		return gpu.Fault{}
	}
	return fault
}
