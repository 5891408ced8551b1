package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/agent/checkpoint"
	"berth/agent/healthcheck"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
)

// deviceUse describes how a device is being used by anything other than the agent's runs.
type deviceUse struct {
	// foreign describes a process outside of berth that's using the device. It's empty if there is none.
	foreign string
	// memoryMiB is the memory in use, not counting tolerated processes.
	memoryMiB int64
	memory    memoryState

	// Tolerated processes are host processes that may use the device alongside runs, such as a desktop.
	tolerated    []string // their names
	toleratedMiB int64    // their total memory
	hasDesktop   bool     // one of them uses the device for graphics

	hasDisplay bool // a display is attached
}

// memoryState says how far deviceUse.memoryMiB can be trusted to reveal a leak, which is memory that stays in use
// although no process accounts for it.
type memoryState int

const (
	// readDeviceUse, which looks at a single moment, returns one of these states.
	memoryUnknown    memoryState = iota // it wasn't measured, or may include a run's memory
	memoryUnanswered                    // the driver call failed or took too long
	memoryOfDesktop                     // a desktop makes it fluctuate, so it can't reveal a leak
	memoryMeasured                      // it's a valid measurement

	// compareIdleMemory, which also looks at the previous check, replaces an idle device's state with one of these.
	memorySteady   // it was measured, and the previous check didn't find a different amount
	memoryDoubtful // it wasn't measured or is changing, so the device keeps its current health
)

// FindForeignUse marks a device as unhealthy if a process outside of berth is using it, or if its memory is in use
// although no run holds it. It never touches the processes themselves.
func (m *Manager) FindForeignUse(ctx context.Context) error {
	inventory := m.inventory.Load()
	if inventory == nil || len(inventory.Devices) == 0 {
		return nil
	}

	processes, err := m.cfg.GPU.Processes(ctx)
	if errors.Is(err, gpu.ErrSlow) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list GPU processes: %w", err)
	}

	uses := m.readDeviceUse(ctx, inventory, processes)

	m.idleMu.Lock()
	defer m.idleMu.Unlock()

	previousMiB := m.idleMemory
	m.idleMemory = map[string]int64{}
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		use := uses[d.UUID]
		use.memory = m.compareIdleMemory(inventory, d, use, previousMiB)
		m.storeTolerated(d.UUID, use)
		m.updateForeignFault(d, inventory.GPUIndex(d.UUID), use)
	}
	return nil
}

// compareIdleMemory returns d's memory state in light of previousMiB, which holds the earlier measurements by UUID.
// Only an amount that holds steady counts as a leak. It also stores d's latest valid measurement in m.idleMemory, for
// the next check. The caller must hold m.idleMu.
func (m *Manager) compareIdleMemory(
	inventory *gpu.Inventory, d *gpu.Info, use deviceUse, previousMiB map[string]int64,
) memoryState {
	before, wasMeasured := previousMiB[d.UUID]
	if wasMeasured { // keep the last measurement, unless a new one replaces it below
		m.idleMemory[d.UUID] = before
	}

	if use.memory == memoryOfDesktop {
		return memoryOfDesktop // the amount fluctuates, so there's nothing to compare
	}
	if m.host.Checkpoint.IsDeviceHeld(d.UUID) || !hasOwnMemory(inventory, d) {
		return memoryUnknown // the amount may include a run's memory, or another device's
	}
	if use.memory != memoryMeasured {
		return memoryDoubtful
	}

	m.idleMemory[d.UUID] = use.memoryMiB
	if wasMeasured && !checkpoint.IsSameMemory(before, use.memoryMiB) {
		return memoryDoubtful
	}
	return memorySteady
}

// readDeviceUse returns the use of each device, keyed by UUID. If the driver doesn't answer, their memory state is
// memoryUnanswered.
func (m *Manager) readDeviceUse(
	ctx context.Context, inventory *gpu.Inventory, processes []gpu.Process,
) map[string]deviceUse {
	uses := m.readUsedMemory(ctx, inventory)
	for _, p := range processes {
		if process, exists := m.cfg.ProcessOf(p.PID); exists {
			uses[p.UUID] = m.withProcess(uses[p.UUID], p, process)
		}
	}

	for device, use := range uses {
		if m.isMemoryOfDesktop(device, use) {
			use.memory = memoryOfDesktop
			uses[device] = use
		}
	}
	return uses
}

// withProcess returns use updated with one more process. p is the driver's view of the process, and process is the
// host's.
func (m *Manager) withProcess(use deviceUse, p gpu.Process, process Process) deviceUse {
	tolerated := m.isTolerated(p, process)
	if tolerated {
		use.tolerated = append(use.tolerated, process.Command)
		use.hasDesktop = use.hasDesktop || p.IsGraphics
	}

	switch {
	case m.ownsCgroup(process.Cgroup) || (tolerated && p.UsedMiB <= 0):
		// The total includes a run's process or a tolerated one of unknown size, so it can't reveal a leak.
		if use.memory == memoryMeasured {
			use.memory = memoryUnknown
		}
	case tolerated:
		use.toleratedMiB += p.UsedMiB
		use.memoryMiB = max(0, use.memoryMiB-p.UsedMiB) // processes can share memory
	case use.foreign == "": // the process is foreign, and the first such one on this device
		// Leave out numbers that change over time, because every change to the message is reported to the cluster.
		use.foreign = fmt.Sprintf("process %d (%s)", p.PID, process.Command)
	}
	return use
}

// ownsCgroup reports whether a cgroup belongs to one of berth's containers.
func (m *Manager) ownsCgroup(cgroup string) bool {
	return strings.Contains(cgroup, healthcheck.ContainerID) || m.host.Runs.OwnsCgroup(cgroup)
}

// readUsedMemory returns each device's memory usage. It takes the lower of two measurements, so that one bad value
// doesn't keep a run from starting.
func (m *Manager) readUsedMemory(ctx context.Context, inventory *gpu.Inventory) map[string]deviceUse {
	uses := map[string]deviceUse{}
	list, err := m.cfg.GPU.UsedMemory(ctx)
	if err != nil {
		if !errors.Is(err, gpu.ErrSlow) {
			m.warn("failed to read GPU memory usage; leaked memory won't be detected", err)
		}
		for _, d := range inventory.Devices {
			uses[d.UUID] = deviceUse{memory: memoryUnanswered}
		}
		return uses
	}

	again, _ := m.cfg.GPU.UsedMemory(ctx) // if this fails, the first measurement is enough
	for _, reading := range append(list, again...) {
		if earlier, ok := uses[reading.UUID]; ok && earlier.memoryMiB <= reading.UsedMiB {
			continue
		}
		i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == reading.UUID })
		if i >= 0 && hasOwnMemory(inventory, &inventory.Devices[i]) {
			uses[reading.UUID] = deviceUse{
				memoryMiB:  reading.UsedMiB,
				memory:     memoryMeasured,
				hasDisplay: reading.HasDisplay,
			}
		}
	}
	return uses
}

// hasOwnMemory reports whether a device's memory usage reflects only its own processes. It doesn't for a GPU with MIG
// devices, whose usage includes theirs. Unusable and simulated devices don't count either.
func hasOwnMemory(inventory *gpu.Inventory, d *gpu.Info) bool {
	hasSlices := slices.ContainsFunc(inventory.Devices, func(other gpu.Info) bool { return other.Parent == d.UUID })
	return !hasSlices && d.Unusable == "" && !d.Simulated
}

// updateForeignFault stores and returns a fault if a process outside of berth is using a device, or an earlier process
// has leaked memory on it. Otherwise it clears that fault and returns the zero Fault.
func (m *Manager) updateForeignFault(d *gpu.Info, index int, use deviceUse) (fault gpu.Fault) {
	load := m.driverLoadID()
	m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
		if use.foreign != "" {
			fault = gpu.Fault{
				Reason: gpu.ReasonHeldByOther,
				Text: message.New("%s is using %s outside of berth", use.foreign, nameWithUUID(index, d.UUID)).
					Advise("Stop the process, or add its name to gpu.tolerate in the node's berthd.toml"),
			}
			h.Foreign = fault
			return
		}

		leaked := use.recordLeakedMemory(h, load)
		switch {
		case !leaked:
			fault = gpu.Fault{}
		case h.Foreign.Reason == reasonMemoryInUse:
			// Keep the first message, because every change to it is reported to the cluster.
			fault = h.Foreign
		default:
			fault = newMemoryFault(index, d.UUID, use.memoryMiB, h.Memory.MiB)
		}
		h.Foreign = fault
	})
	return fault
}

// recordLeakedMemory reports whether an earlier process has leaked memory. It passes a valid measurement to h.Memory,
// which learns the device's normal idle amount and compares the measurement with it.
func (u deviceUse) recordLeakedMemory(h *checkpoint.DeviceHealth, driverLoadID string) bool {
	switch u.memory {
	case memoryMeasured, memorySteady:
		normal := h.Memory.Measure(u.memoryMiB, driverLoadID, u.memory == memorySteady)
		return !normal
	case memoryOfDesktop:
		h.Memory = checkpoint.IdleMemory{} // learn the normal amount again once the desktop is gone
	case memoryDoubtful: // keep the previous verdict
		return h.Foreign.Reason == reasonMemoryInUse && h.Memory.LeftMiB != 0
	}
	return false
}

const reasonMemoryInUse = "memory_in_use"

// newMemoryFault returns the fault for a device that has no processes, but uses usedMiB of memory instead of its normal
// idleMiB.
func newMemoryFault(index int, uuid string, usedMiB, idleMiB int64) gpu.Fault {
	return gpu.Fault{
		Reason:   reasonMemoryInUse,
		Repair:   gpu.RepairReset,
		CanClear: true,
		Text: message.New("%s of memory is in use on %s, but no process is using the GPU",
			words.Size(usedMiB), nameWithUUID(index, uuid)).
			Advise("Normal idle usage is %s. To reset the GPU: `berth admin device repair %s/%d`. "+
				"If this is expected: `berth admin device clear %s`",
				words.Size(idleMiB), gpu.NodePlaceholder, index, uuid),
	}
}

// nameWithUUID describes a device for messages. index is the index of its GPU, or negative if that's unknown.
func nameWithUUID(index int, uuid string) string {
	if index < 0 || strings.HasPrefix(uuid, "MIG-") {
		return uuid
	}
	return fmt.Sprintf("GPU %d (%s)", index, uuid)
}
