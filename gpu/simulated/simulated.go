// Package simulated implements a gpu.Driver whose simulated GPUs look like NVIDIA's.
package simulated

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"berth/gpu"
)

// Topology of a simulated host: eight devices per board, four per CPU, two per PCIe
// switch or host bridge.
const (
	perBoard  = 8
	perCPU    = 4
	perSwitch = 2
)

// Versions of the simulated driver: the oldest branch that supports all simulated
// models.
const (
	simulatedDriver = "550.54.15"
	simulatedCUDA   = "12.4"
)

// cubeMesh holds the number of NVLinks between each pair of devices in a DGX-1V. The source is figure 4 of "NVIDIA
// DGX-1 with Tesla V100 System Architecture".
var cubeMesh = [perBoard][perBoard]int{
	{0, 1, 1, 2, 2, 0, 0, 0},
	{1, 0, 2, 1, 0, 2, 0, 0},
	{1, 2, 0, 2, 0, 0, 1, 0},
	{2, 1, 2, 0, 0, 0, 0, 1},
	{2, 0, 0, 0, 0, 1, 1, 2},
	{0, 2, 0, 0, 1, 0, 2, 1},
	{0, 0, 1, 0, 1, 2, 0, 2},
	{0, 0, 0, 1, 2, 1, 2, 0},
}

// Driver is a gpu.Driver for a host's simulated devices. Its inventory depends only on the node ID and the Simulation,
// so UUIDs survive a restart.
type Driver struct {
	// IsHeld reports whether a device is assigned to a workload, in which case the device's samples show load.
	// If IsHeld is nil, no device is held.
	IsHeld func(uuid string) bool
	// IsIdle reports whether a held device has nothing to do, in which case it uses memory but shows no load.
	// It may be nil.
	IsIdle func(uuid string) bool

	inventory gpu.Inventory
	model     Model
	now       func() time.Time
	mishaps   *mishaps // nil unless EnableMishaps has been called
}

// New returns a Driver with a node's simulated devices. Their UUIDs and PCI addresses are derived from the node ID.
func New(node string, sim Simulation) *Driver {
	inventory := gpu.Inventory{
		Source:        "simulated",
		DriverVersion: simulatedDriver,
		CUDAVersion:   simulatedCUDA,
		Devices:       make([]gpu.Info, sim.Count),
	}

	for i := range sim.Count {
		inventory.Devices[i] = simulateDevice(node, i, sim.Model)
	}

	for i := range sim.Count {
		for j := i + 1; j < sim.Count; j++ {
			a := inventory.Devices[i].UUID
			b := inventory.Devices[j].UUID
			inventory.Links = append(inventory.Links, gpu.Link{
				A:      min(a, b),
				B:      max(a, b),
				NVLink: simulatedNVLinks(sim.Model, i, j),
				PCIe:   simulatedPCIeLink(sim.Model, i, j),
			})
		}
	}
	return &Driver{inventory: inventory, model: sim.Model, now: time.Now}
}

// Select marks devices as unusable, like [gpu.Inventory.Select]. Call it before the first call to Inventory.
func (s *Driver) Select(include, exclude []string) {
	s.inventory.Select(include, exclude)
}

// Inventory returns a copy of the simulated devices.
func (s *Driver) Inventory(ctx context.Context) (gpu.Inventory, error) {
	inventory := s.inventory
	inventory.Devices = append([]gpu.Info{}, inventory.Devices...)
	inventory.Links = append([]gpu.Link(nil), inventory.Links...)
	return inventory, ctx.Err()
}

// Close does nothing.
func (s *Driver) Close() error { return nil }

func simulateDevice(node string, index int, model Model) gpu.Info {
	return gpu.Info{
		UUID:       simulatedUUID(node, index),
		Index:      index,
		Minor:      int64(index),
		Model:      model.Name,
		Type:       model.Type(),
		Vendor:     "NVIDIA",
		MemoryMiB:  model.MemoryMiB,
		PCIBusID:   pciBusID(node, index),
		NUMANode:   index / perCPU,
		Capability: model.Capability,
		Simulated:  true,
		Serial:     simulatedSerial(node, index),
	}
}

func simulatedUUID(node string, index int) string {
	h := sha256.Sum256(fmt.Appendf(nil, "simulated device %d of node %s", index, node))
	return fmt.Sprintf("GPU-%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
}

// simulatedSerial returns a serial number that no real card has.
func simulatedSerial(node string, index int) string {
	h := sha256.Sum256([]byte("serial numbers of node " + node))
	return fmt.Sprintf("SIM%X%02d", h[:4], index)
}

// pciBusID returns a device's PCI address. The first bus number is derived from the node ID, and every bus number stays
// below 256 for up to MaxCount devices.
func pciBusID(node string, index int) string {
	h := sha256.Sum256([]byte("first bus of node " + node))
	first := 1 + binary.BigEndian.Uint16(h[:])%32
	return fmt.Sprintf("00000000:%02X:00.0", int(first)+3*index)
}

// simulatedNVLinks returns the number of NVLinks between the devices with indexes i and j.
func simulatedNVLinks(model Model, i, j int) int {
	switch {
	case i/perBoard != j/perBoard:
		return 0
	case model.NVLinkTopology == HybridCubeMesh:
		return cubeMesh[i%perBoard][j%perBoard]
	default:
		return model.NVLinks
	}
}

// simulatedPCIeLink returns how the devices with indexes i and j are connected over PCIe.
func simulatedPCIeLink(model Model, i, j int) gpu.PCIeLink {
	switch {
	case i/perSwitch == j/perSwitch:
		return model.ClosestPCIe
	case i/perCPU == j/perCPU:
		return gpu.LinkCPU
	default:
		return gpu.LinkSystem
	}
}

// Processes returns nothing, because no process can use a simulated device.
func (s *Driver) Processes(ctx context.Context) ([]gpu.Process, error) { return nil, ctx.Err() }

// UsedMemory returns nothing, because no program can allocate memory on a simulated device. The memory use in Samples
// depends only on whether the device is held.
func (s *Driver) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) { return nil, ctx.Err() }

// Events blocks until ctx is done, because simulated devices have no events.
func (s *Driver) Events(ctx context.Context, _ func(gpu.Event)) error {
	<-ctx.Done()
	return ctx.Err()
}

// ContainerDevice returns the device node for a single GPU. The node is named like a real GPU's, because programs look
// for /dev/nvidia*, but there is no device behind it.
func (s *Driver) ContainerDevice(info gpu.Info) gpu.ContainerDevice {
	return gpu.ContainerDevice{
		Name: info.UUID,
		Nodes: []gpu.DeviceNode{{
			Path:  fmt.Sprintf("/dev/nvidia%d", info.Minor),
			Major: DeviceMajor,
			Minor: info.Minor,
		}},
	}
}

// DeviceMajor is the major number of simulated GPUs. Linux's device list reserves it for sample code, so no driver uses
// it. With NVIDIA's major number, a container would get the real GPU that has the same minor number.
const DeviceMajor = 42

// FindOpeners returns nothing, because no process can open a simulated device.
func (s *Driver) FindOpeners([]gpu.Info) ([]int, error) { return nil, nil }

// Reset clears the devices' simulated faults.
func (s *Driver) Reset(ctx context.Context, gpus []gpu.Info) error {
	for _, g := range gpus {
		s.mishaps.noteReset(g.Index, s.now())
	}
	return ctx.Err()
}

// RetryFailed does nothing, because simulated devices always respond.
func (s *Driver) RetryFailed() {}

// UnansweredFor returns 0.
func (s *Driver) UnansweredFor(string) time.Duration { return 0 }

// Status reports success.
func (s *Driver) Status() gpu.DriverStatus { return gpu.DriverStatus{LastSuccess: s.now()} }
