package devices

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// Update reads the devices, passes them to the runtime, and reports changes. If the driver doesn't answer, the devices of
// the last answer stay valid, and Update returns nil; without an earlier answer, the result is an error.
func (m *Manager) Update(ctx context.Context) (*gpu.Inventory, error) {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil && m.reported == nil {
		return nil, fmt.Errorf("GPUs haven't been detected yet: %w", err)
	}
	if err != nil {
		m.warn("failed to list GPUs; keeping the previous inventory", err)
		return nil, nil
	}

	load := m.driverLoadID() // an id that changes at each reboot, and each time the driver is loaded
	m.tester.setDriver(load + "/" + inventory.DriverVersion)
	m.inventory.Store(&inventory)
	for _, d := range inventory.Devices {
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			h.SetDriver(inventory.Faults[d.UUID], load)
			h.Test.SetDriverVersion(inventory.DriverVersion)
			h.SetType(d.Type)
		})
	}

	m.events.setListed()
	m.noteSlowDriver(&inventory)
	if m.reported == nil || !reflect.DeepEqual(*m.reported, inventory) {
		if err := m.configure(ctx, &inventory); err != nil {
			return nil, err
		}
		m.reported = &inventory
	}

	m.tester.resume()
	return &inventory, nil
}

// configure passes changed devices to the runtime, and reports them with their health.
func (m *Manager) configure(ctx context.Context, inventory *gpu.Inventory) error {
	devices := make([]gpu.ContainerDevice, len(inventory.Devices))
	for i, d := range inventory.Devices {
		devices[i] = m.cfg.GPU.ContainerDevice(d)
	}

	if err := m.host.Runtime.SetDevices(ctx, devices); err != nil {
		return fmt.Errorf("register GPUs with container runtime: %w", err)
	}

	m.configured.Store(true)
	m.host.Checkpoint.RetainSlices(func(device string) bool { return inventory.GPUIndex(device) >= 0 })
	report := model.Report{Devices: inventory}
	for _, d := range inventory.Devices {
		report.Health = append(report.Health, m.host.Checkpoint.Health(d.UUID).Report(d.UUID))
	}

	m.host.Reports.Add(report)
	return nil
}

// NUMANodes returns the known NUMA nodes of devices. A MIG device has the node of its GPU.
func (m *Manager) NUMANodes(devices []string) (nodes []int) {
	inventory := m.inventory.Load()
	if inventory == nil {
		return nil
	}

	isUsed := func(device string) bool { return slices.Contains(devices, device) }
	for i := range inventory.Devices {
		if d := &inventory.Devices[i]; d.Parent == "" && d.NUMANode >= 0 && slices.ContainsFunc(m.withSlices(d.UUID), isUsed) {
			nodes = append(nodes, d.NUMANode)
		}
	}

	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// findDevice returns a device of the latest inventory; nil: the device isn't listed.
func (m *Manager) findDevice(uuid string) *gpu.Info {
	if inventory := m.inventory.Load(); inventory != nil {
		if i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == uuid }); i >= 0 {
			return &inventory.Devices[i]
		}
	}
	return nil
}

// listedOf returns the given devices, without the devices that the latest inventory lacks.
func (m *Manager) listedOf(devices []string) []string {
	return slices.DeleteFunc(slices.Clone(devices), func(uuid string) bool { return m.findDevice(uuid) == nil })
}

// withSlices returns a device and, if the device is a GPU, the MIG devices of the GPU.
func (m *Manager) withSlices(device string) []string {
	devices := []string{device}
	if inventory := m.inventory.Load(); inventory != nil {
		for i := range inventory.Devices {
			if d := &inventory.Devices[i]; d.Parent == device {
				devices = append(devices, d.UUID)
			}
		}
	}
	return devices
}

// nameOfGPU returns the name of a device for messages, with the UUID.
func (m *Manager) nameOfGPU(uuid string) string {
	if inventory := m.inventory.Load(); inventory != nil {
		for i := range inventory.Devices {
			if d := &inventory.Devices[i]; d.UUID == uuid && d.Parent == "" {
				return d.NameOn(m.host.Name) + ", " + uuid
			}
		}
	}
	return uuid
}
