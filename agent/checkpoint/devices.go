package checkpoint

import (
	"fmt"
	"maps"
	"slices"

	"berth/gpu"
	"berth/model"
)

// This file keeps two runs from getting the same device. A placement is the cluster's decision to put a run on a
// device, and is saved on disk so that outdated ones can be rejected. A holder is a run that has reserved a device on
// this node and hasn't released it yet. Runs that use GPU fractions can hold the same device together.

// placement records the latest run that the cluster placed on one of this node's devices. The epoch is the position of
// that decision in the Raft log, so a later placement has a higher epoch.
type placement struct {
	Run         string    `json:"run"`
	Epoch       gpu.Epoch `json:"epoch"`
	WholeDevice gpu.Epoch `json:"whole"` // epoch of the latest run that had the whole device
}

// DeviceBusyError reports that the container of an earlier run still holds a device.
type DeviceBusyError struct{ device, run string }

func (e *DeviceBusyError) Error() string {
	return fmt.Sprintf("device %s is still in use by run %s, whose container hasn't been removed yet", e.device, e.run)
}

// StalePlacementError reports that the device has since been assigned to a later run.
type StalePlacementError struct {
	device string
	last   placement
}

func (e *StalePlacementError) Error() string {
	return fmt.Sprintf("device %s was reassigned to run %s (placement %d.%d)",
		e.device, e.last.Run, e.last.Epoch.Incarnation, e.last.Epoch.Index)
}

// ReserveDevices reserves an assignment's devices for its run. It returns a *DeviceBusyError or a
// *StalePlacementError if a device isn't available. Any other error is a disk error.
func (f *File) ReserveDevices(a *model.Assignment) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, d := range a.Devices {
		if err := f.checkDevice(a, d); err != nil {
			return err
		}
	}

	// Record the placement on disk first, so that older placements are still rejected after a crash.
	next := f.data
	next.Devices = maps.Clone(f.data.Devices)
	if next.HighestEpoch.Less(a.Epoch) {
		next.HighestEpoch = a.Epoch
	}

	for _, d := range a.Devices {
		last := next.Devices[d.UUID]
		if !a.Epoch.Less(last.Epoch) { // runs with GPU fractions can arrive out of order
			last.Run = a.Run
			last.Epoch = a.Epoch
		}
		if isWholeDevice(d) {
			last.WholeDevice = a.Epoch
		}
		next.Devices[d.UUID] = last
	}

	if next.HighestEpoch != f.data.HighestEpoch || !maps.Equal(next.Devices, f.data.Devices) {
		if err := f.save(next); err != nil {
			return err
		}
	}

	f.addHolder(a.Run, a.Devices)
	return nil
}

// checkDevice returns an error if a device isn't available to the run.
func (f *File) checkDevice(a *model.Assignment, d model.DeviceAllocation) error {
	// Every run is stale if a later one has taken the whole device. A run that needs the whole device is also stale if
	// a later one has taken just a fraction. Runs with fractions don't make each other stale, since they can share.
	last := f.data.Devices[d.UUID]
	laterRunTookWhole := a.Epoch.Less(last.WholeDevice)
	laterRunTookAny := a.Epoch.Less(last.Epoch)
	if laterRunTookWhole || (isWholeDevice(d) && laterRunTookAny) {
		return &StalePlacementError{device: d.UUID, last: last}
	}

	// The shares of all holders, in thousandths, must fit in one device.
	totalMilli := d.Milli
	otherRun := ""
	for run, milli := range f.holders[d.UUID] {
		if run != a.Run {
			totalMilli += milli
			otherRun = run
		}
	}
	if totalMilli > gpu.MilliPerDevice {
		return &DeviceBusyError{device: d.UUID, run: otherRun}
	}
	return nil
}

func isWholeDevice(d model.DeviceAllocation) bool { return d.Milli >= gpu.MilliPerDevice }

// AdoptDevices marks the devices of an existing container as held.
func (f *File) AdoptDevices(run string, devices []model.DeviceAllocation) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addHolder(run, devices)
}

func (f *File) addHolder(run string, devices []model.DeviceAllocation) {
	for _, d := range devices {
		if f.holders[d.UUID] == nil {
			f.holders[d.UUID] = map[string]int{}
		}
		f.holders[d.UUID][run] = d.Milli
	}
}

// DeviceHolders returns the IDs of the runs that hold a device, sorted.
func (f *File) DeviceHolders(device string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.holders[device]))
}

// IsDeviceHeld reports whether a run holds the device.
func (f *File) IsDeviceHeld(device string) bool { return len(f.DeviceHolders(device)) > 0 }

// ReleaseDevices releases every device that a run holds.
func (f *File) ReleaseDevices(run string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, runs := range f.holders {
		delete(runs, run)
	}
}

// ReleaseAllDevices releases every run's devices before the agent restarts. The agent then calls AdoptDevices for each
// existing container.
func (f *File) ReleaseAllDevices() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.holders = map[string]map[string]int{}
}
