package devices

import (
	"context"
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// CheckBeforeStart checks the GPUs of a run that's about to start. It reports and returns the first fault that it
// finds: a missing driver or driver files, a process outside of berth, leaked memory, or a fault in fresh samples. On a
// shared GPU, it's also a fault if another run is using more than its fraction of the memory.
func (m *Manager) CheckBeforeStart(ctx context.Context, assignment *model.Assignment) (gpu.Fault, error) {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil {
		return gpu.Fault{}, err
	}

	// If the inventory already shows a fault, the driver may not answer any other query, so don't ask.
	hasDriverFault := slices.ContainsFunc(assignment.Devices, func(d model.DeviceAllocation) bool {
		return inventory.Faults[d.UUID] != gpu.Fault{}
	})
	var uses map[string]deviceUse // stays nil if there's a driver fault
	if !hasDriverFault {
		processes, err := m.processesUnlessSlow(ctx)
		if err != nil {
			return gpu.Fault{}, err
		}
		if fault := m.findOverusedFraction(ctx, &inventory, processes, assignment); fault != (gpu.Fault{}) {
			return fault, nil
		}
		uses = m.readDeviceUse(ctx, &inventory, processes)
		m.checkFreshSamples(ctx, &inventory, assignment.HasDevice)
	}

	load := m.driverLoadID()
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		if !assignment.HasDevice(d.UUID) {
			continue
		}

		// A device's first fault wins. Start with what the driver reports.
		fault := inventory.Faults[d.UUID]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetDriver(fault, load) })

		// Next, look for processes outside of berth and for leaked memory, if the device's use was read above.
		if fault == (gpu.Fault{}) && uses != nil {
			use := uses[d.UUID]
			isOnlyHolder := len(m.host.Checkpoint.DeviceHolders(d.UUID)) == 1
			if !isOnlyHolder {
				use.memory = memoryUnknown // the memory in use may belong to other runs
			}
			fault = m.updateForeignFault(d, inventory.GPUIndex(d.UUID), use)
		}

		// Last, look at any other fault on record.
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

// findHardwareFault returns a device's fault if it should keep the run from starting. The cluster may not have known
// about the fault when it placed the run.
func (m *Manager) findHardwareFault(assignment *model.Assignment, device string) gpu.Fault {
	fault := m.host.Checkpoint.Health(device).WorstFault()
	if fault.StopsAllPrograms() {
		return fault
	}

	if fault.Severity == "" { // not a hardware or driver fault
		return gpu.Fault{}
	}

	// A run with one GPU can ignore faults that only affect multi-GPU work. Any run can ignore faults if both its own
	// policy and the node's allow faulty GPUs.
	singleGPU := len(assignment.Devices) == 1 && assignment.Gang == nil // a gang spans several containers
	unaffected := fault.Severity == gpu.SingleGPUOnly && singleGPU
	if unaffected || m.host.OnFault.AcceptsFaults(assignment.Spec.OnFault) {
		return gpu.Fault{}
	}
	return fault
}
