package nvml

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
	"berth/gpu/plausible"
)

// deviceState is what a Driver knows about the host's GPUs and their partitions (MIG devices). The child process that
// calls NVML lists only the GPUs that respond. Jobs and other runs may still be using the rest, so deviceState adds
// those back from earlier lists, each with a fault that says what's wrong. Driver.mu guards all fields.
type deviceState struct {
	latest inventoryReply // the child's latest list, which omits unresponsive GPUs
	listed bool           // whether latest has been set

	// knownDevices provides Known, the full list: the devices in latest, plus the ones that were added back.
	knownDevices
	saved []byte // what was last written to Config.KnownFile

	// driverFault says why the driver can't list the devices, or is zero if it can.
	driverFault gpu.Fault
	// hangStart is when the first hung call since the latest list started, or zero if no call has hung.
	hangStart time.Time

	failed map[int]*failedGPU // keyed by GPU index
	seen   map[string]bool    // UUIDs of the devices that have responded since the driver was last loaded
	events []gpu.Event        // events waiting to be delivered by Driver.Events
	filter plausible.Filter   // catches impossible values in the child's answers
}

// failedGPU is a GPU that has stopped responding. The main child skips it, and a separate process, called a probe,
// tests whether it responds again. The record is kept after the GPU recovers, so use hasFault to tell the two apart.
type failedGPU struct {
	fault     gpu.Fault // zero once the GPU works again
	hangStart time.Time // when the call that hung started, or zero if the fault isn't a hang
	probes    int       // number of probes since the first failure
	nextProbe time.Time
	process   *child // the latest probe's process
}

// hasFault reports whether the GPU is still considered unresponsive.
func (f *failedGPU) hasFault() bool { return f.fault != (gpu.Fault{}) }

// hasDriverFault reports whether the whole driver has failed, as opposed to individual GPUs.
func (s *deviceState) hasDriverFault() bool { return s.driverFault != (gpu.Fault{}) }

// markFailed records that a GPU isn't responding. A GPU keeps its first fault, so that the message doesn't change while
// the GPU is being probed.
func (s *deviceState) markFailed(index int, fault gpu.Fault) {
	f := s.failed[index]
	if f == nil {
		f = &failedGPU{}
		s.failed[index] = f
	}
	if !f.hasFault() {
		f.fault = fault
		f.hangStart = s.hangStart
		s.addEvents(gpu.EventLost, index)
	}
}

// markRecovered records that a GPU is responding again.
func (s *deviceState) markRecovered(index int) {
	s.failed[index].fault = gpu.Fault{}
	s.failed[index].hangStart = time.Time{}
	s.addEvents(gpu.EventRecovered, index)
}

// forgetFailures clears all GPU and driver failures, so that the next child calls every GPU.
func (s *deviceState) forgetFailures() {
	s.driverFault = gpu.Fault{}
	s.hangStart = time.Time{}
	s.failed = map[int]*failedGPU{}
}

// noteDriverReload resets the state after the driver has been reloaded. GPUs that are missing from the next list are
// then forgotten, because a GPU can be removed while the driver isn't loaded.
func (s *deviceState) noteDriverReload() {
	s.forgetFailures()
	s.seen = map[string]bool{}
	s.filter = plausible.Filter{}
}

// failedIndexes returns the indexes of the GPUs that currently have a fault, in ascending order.
func (s *deviceState) failedIndexes() (indexes []int) {
	for _, index := range slices.Sorted(maps.Keys(s.failed)) {
		if s.failed[index].hasFault() {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// addEvents queues an event for a GPU and for each of its MIG devices.
func (s *deviceState) addEvents(kind gpu.EventKind, index int) {
	for _, info := range s.Known {
		if s.indexOf(&info) == index {
			s.events = append(s.events, gpu.Event{UUID: info.UUID, Kind: kind, At: time.Now()})
		}
	}
}

func (s *deviceState) takeEvents() []gpu.Event {
	events := s.events
	s.events = nil
	return events
}

// indexOf returns the index of a GPU, or of a MIG device's parent GPU.
func (s *deviceState) indexOf(info *gpu.Info) int {
	for i := range s.Known {
		if s.Known[i].UUID == info.Parent {
			return s.Known[i].Index
		}
	}
	return info.Index
}

// update stores a new list from the child.
//
// The child skips failed GPUs by index, and indexes may shift when the number of GPUs changes. If that happens while a
// GPU is marked as failed, the child may have skipped the wrong one. In that case, update stores only the new count,
// forgets the failures, and returns true.
func (s *deviceState) update(reply *inventoryReply) (renumbered bool) {
	countChanged := s.latest.Count != reply.Count
	if countChanged {
		s.filter = plausible.Filter{} // the filter also tracks GPUs by index
	}
	if s.listed && countChanged && len(s.failedIndexes()) > 0 {
		s.latest.Count = reply.Count
		s.forgetFailures()
		return true
	}

	// Replace any impossible values in the list, and then store it.
	reply.Inventory.NVLinks = reply.NVLinks
	s.filter.Inventory(&reply.Inventory, s.Known, time.Now())
	s.latest = *reply
	s.listed = true
	for index, f := range reply.Failed {
		s.markFailed(index, f.fault(index))
	}

	s.Known = s.withUnlistedDevices(reply.Inventory.Devices)
	s.SwitchPorts = s.SwitchPorts.with(reply.SwitchPorts)
	for _, info := range reply.Inventory.Devices {
		s.seen[info.UUID] = true
	}
	s.sortKnown()
	return false
}

// withUnlistedDevices returns a copy of listed, followed by the known devices that it omits but that may still be
// installed.
func (s *deviceState) withUnlistedDevices(listed []gpu.Info) []gpu.Info {
	all := slices.Clone(listed)
	for _, info := range s.Known {
		if !containsDevice(all, info.UUID) && s.mayBeInstalled(&info) {
			all = append(all, info)
		}
	}
	return all
}

// sortKnown sorts s.Known by GPU index. The sort is stable, so MIG devices stay after their GPU.
func (s *deviceState) sortKnown() {
	// Look up the indexes first, because indexOf reads the slice that's being sorted.
	gpuIndexes := map[string]int{}
	for i := range s.Known {
		gpuIndexes[s.Known[i].UUID] = s.indexOf(&s.Known[i])
	}
	slices.SortStableFunc(s.Known, func(a, b gpu.Info) int {
		return cmp.Compare(gpuIndexes[a.UUID], gpuIndexes[b.UUID])
	})
}

// mayBeInstalled reports whether a device that's missing from the latest list may still be installed. A GPU that has
// responded or failed since the driver was loaded must still be there, because it can't be removed from a running
// host. A MIG device, however, has been destroyed if its GPU is listed without it.
func (s *deviceState) mayBeInstalled(info *gpu.Info) bool {
	if isMIGDevice(info) && containsDevice(s.latest.Inventory.Devices, info.Parent) {
		return false
	}
	return s.seen[info.UUID] || slices.Contains(s.failedIndexes(), s.indexOf(info))
}

func (s *deviceState) isKnownGPU(index int) bool {
	return slices.ContainsFunc(s.Known, func(info gpu.Info) bool { return !isMIGDevice(&info) && info.Index == index })
}

func containsDevice(list []gpu.Info, uuid string) bool {
	return slices.ContainsFunc(list, func(info gpu.Info) bool { return info.UUID == uuid })
}

// inventory returns all known devices, with a fault for each that doesn't work.
func (s *deviceState) inventory(driverVersion string) gpu.Inventory {
	inventory := s.latest.Inventory
	inventory.Source = "nvml"
	inventory.DriverVersion = cmp.Or(inventory.DriverVersion, driverVersion)
	inventory.Devices = append([]gpu.Info{}, s.Known...)
	inventory.Links = slices.Clone(inventory.Links)
	inventory.NVLinks = maps.Clone(inventory.NVLinks)

	for i := range s.Known {
		fault := s.faultOf(&s.Known[i])
		if fault == (gpu.Fault{}) {
			continue
		}
		if inventory.Faults == nil {
			inventory.Faults = map[string]gpu.Fault{}
		}
		inventory.Faults[s.Known[i].UUID] = fault
	}

	// A GPU that was never listed has no UUID to attach a fault to, so its problem goes in the inventory's message.
	for _, index := range s.failedIndexes() {
		if !s.isKnownGPU(index) {
			inventory.AddMessage(fmt.Sprintf("GPU %d: %s", index, s.failed[index].fault.Message))
		}
	}
	causes := s.filter.Causes() // describes the impossible values that GPUs have reported, keyed by index
	for _, index := range slices.Sorted(maps.Keys(causes)) {
		if !s.isKnownGPU(index) {
			inventory.AddMessage(faults.Impossible(index, causes[index]).Message)
		}
	}

	// If there are no devices at all, explain why.
	if len(s.Known) == 0 {
		switch {
		case s.driverFault.Message != "":
			inventory.AddMessage(s.driverFault.Message)
		case !s.listed:
			inventory.AddMessage(slowStartText.Message)
		default:
			inventory.AddMessage("NVIDIA driver found no GPUs")
		}
	}
	return inventory
}

// faultOf returns why a known device doesn't work, or the zero Fault if it does. The first matching case wins.
func (s *deviceState) faultOf(info *gpu.Info) gpu.Fault {
	index := s.indexOf(info)
	f := s.failed[index]
	switch {
	case s.hasDriverFault():
		return s.driverFault
	case !s.listed:
		return gpu.Fault{Reason: "driver_slow", Text: slowStartText}
	case f != nil && f.hasFault():
		return f.fault.WithClearCommand(info.UUID)
	case !containsDevice(s.latest.Inventory.Devices, info.UUID):
		return failure{IsLost: true, Error: "no longer listed"}.fault(index).WithClearCommand(info.UUID)
	case s.filter.Causes()[index] != "":
		return faults.Impossible(index, s.filter.Causes()[index]).WithClearCommand(info.UUID)
	case s.latest.CUDAProblem.Message != "":
		return gpu.Fault{Reason: "cuda_unavailable", Text: s.latest.CUDAProblem}
	}
	return gpu.Fault{}
}

// fault converts an NVML error into a fault for the GPU with the given index.
func (f failure) fault(index int) gpu.Fault {
	if f.IsLost {
		return faults.Lost(index, f.Error)
	}
	return faults.Unresponsive(index, f.Error)
}
