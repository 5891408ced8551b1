package devices

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/cudaversion"
	"berth/model"
)

// Update takes an inventory: it asks the driver for the list of devices, passes them to the container runtime, and
// reports any changes to the cluster. If the driver doesn't answer, the previous inventory stays in effect and Update
// returns nil, nil. If there's no previous inventory, it returns an error.
func (m *Manager) Update(ctx context.Context) (*gpu.Inventory, error) {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil && m.reported == nil {
		return nil, fmt.Errorf("GPUs haven't been detected yet: %w", err)
	}
	if err != nil {
		m.warn("failed to list GPUs; keeping the previous inventory", err)
		return nil, nil
	}

	// Record which driver is in use, and the faults that it reports.
	loadID := m.driverLoadID()
	m.tester.setDriver(loadID + "/" + inventory.DriverVersion) // suspends tests until resume, below
	m.inventory.Store(&inventory)
	for _, d := range inventory.Devices {
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			h.SetDriver(inventory.Faults[d.UUID], loadID)
			h.Test.SetDriverVersion(inventory.DriverVersion)
			h.SetType(d.Type)
		})
	}
	m.events.setListed() // lets watchEvents start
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

// configure passes a changed inventory to the container runtime, and reports it along with each device's health.
func (m *Manager) configure(ctx context.Context, inventory *gpu.Inventory) error {
	devices := make([]gpu.ContainerDevice, len(inventory.Devices))
	for i, d := range inventory.Devices {
		devices[i] = m.cfg.GPU.ContainerDevice(d)
	}
	if err := m.host.Runtime.SetDevices(ctx, devices); err != nil {
		return fmt.Errorf("register GPUs with container runtime: %w", err)
	}
	m.configured.Store(true)

	// Forget the health of MIG devices that no longer exist.
	isListed := func(device string) bool { return inventory.GPUIndex(device) >= 0 }
	m.host.Checkpoint.RetainSlices(isListed)

	var uuids []string
	for _, d := range inventory.Devices {
		uuids = append(uuids, d.UUID)
	}
	m.reportHealth(uuids, func(report *model.Report) { report.Devices = inventory })
	return nil
}

// NUMANodes returns the NUMA nodes of the given devices, where known. A MIG device is on the same node as its GPU.
func (m *Manager) NUMANodes(devices []string) (nodes []int) {
	inventory := m.inventory.Load()
	if inventory == nil {
		return nil
	}

	isUsed := func(device string) bool { return slices.Contains(devices, device) }
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		wholeGPU := d.Parent == ""
		nodeKnown := d.NUMANode >= 0
		if wholeGPU && nodeKnown && slices.ContainsFunc(m.withMIGDevices(d.UUID), isUsed) {
			nodes = append(nodes, d.NUMANode)
		}
	}

	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// CUDA returns the hardware and driver versions of the given devices, which determine the CUDA programs and images
// that each can run. It leaves out devices that the driver doesn't list.
func (m *Manager) CUDA(devices []model.DeviceAllocation) (gpus []cudaversion.GPU) {
	inventory := m.inventory.Load()
	for _, allocation := range devices {
		if d := m.findDevice(allocation.UUID); d != nil && inventory != nil {
			gpus = append(gpus, d.CUDA(inventory.DriverVersion, inventory.CUDAVersion))
		}
	}
	return gpus
}

// findDevice returns a device from the latest inventory, or nil if it isn't listed.
func (m *Manager) findDevice(uuid string) *gpu.Info {
	inventory := m.inventory.Load()
	if inventory == nil {
		return nil
	}

	i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == uuid })
	if i < 0 {
		return nil
	}
	return &inventory.Devices[i]
}

// filterListed returns those of the given devices that are in the latest inventory.
func (m *Manager) filterListed(devices []string) []string {
	return slices.DeleteFunc(slices.Clone(devices), func(uuid string) bool { return m.findDevice(uuid) == nil })
}

// withMIGDevices returns a device's UUID, followed by those of its MIG devices, if any.
func (m *Manager) withMIGDevices(device string) []string {
	devices := []string{device}
	inventory := m.inventory.Load()
	if inventory == nil {
		return devices
	}

	for i := range inventory.Devices {
		if d := &inventory.Devices[i]; d.Parent == device {
			devices = append(devices, d.UUID)
		}
	}
	return devices
}

// nameOfGPU describes a device for messages: by name and UUID if it's a known GPU, and otherwise by UUID alone.
func (m *Manager) nameOfGPU(uuid string) string {
	d := m.findDevice(uuid)
	if d == nil || d.Parent != "" {
		return uuid
	}
	return d.NameOn(m.host.Name) + ", " + uuid
}
