package checkpoint

import (
	"fmt"
	"maps"
	"slices"

	"berth/gpu"
	"berth/model"
)

// placement records the latest run that the cluster has placed on a device of this host. The epoch is the position of
// that decision in the Raft log, so a later placement has a higher epoch.
type placement struct {
	Run         string    `json:"run"`
	Epoch       gpu.Epoch `json:"epoch"`
	WholeDevice gpu.Epoch `json:"whole"` // epoch of the latest run that had the whole device
}

// DeviceBusyError reports that the container of an earlier run still holds a
// device.
type DeviceBusyError struct{ device, run string }

func (e *DeviceBusyError) Error() string {
	return fmt.Sprintf("device %s is still in use by run %s, whose container hasn't been removed yet", e.device, e.run)
}

// StalePlacementError reports that a later placement has already used the device.
type StalePlacementError struct {
	device string
	last   placement
}

func (e *StalePlacementError) Error() string {
	return fmt.Sprintf("device %s was reassigned to run %s (placement %d.%d)",
		e.device, e.last.Run, e.last.Epoch.Incarnation, e.last.Epoch.Index)
}

// ReserveDevices reserves the devices of an assignment for its run. The error is a
// *DeviceBusyError or a *StalePlacementError if a device isn't available; any other
// error is a disk error.
func (f *File) ReserveDevices(a *model.Assignment) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, d := range a.Devices {
		if err := f.checkDevice(a, d); err != nil {
			return err
		}
	}

	next := f.data
	next.Devices = maps.Clone(f.data.Devices)
	if next.HighestEpoch.Less(a.Epoch) {
		next.HighestEpoch = a.Epoch
	}

	for _, d := range a.Devices {
		last := next.Devices[d.UUID]
		if !a.Epoch.Less(last.Epoch) {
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

// checkDevice returns an error if a device isn't available. A placement of the whole device is refused if this host has
// already seen a placement on the device with a higher epoch. A placement of a GPU fraction (a fraction of the device) must
// not be older than the latest placement of the whole device; the placements of GPU fractions may arrive in any order.
func (f *File) checkDevice(a *model.Assignment, d model.DeviceAllocation) error {
	last := f.data.Devices[d.UUID]
	if a.Epoch.Less(last.WholeDevice) || isWholeDevice(d) && a.Epoch.Less(last.Epoch) {
		return &StalePlacementError{device: d.UUID, last: last}
	}

	sum := d.Milli
	other := ""
	for run, milli := range f.holders[d.UUID] {
		if run != a.Run {
			sum += milli
			other = run
		}
	}

	if sum > gpu.MilliPerDevice {
		return &DeviceBusyError{device: d.UUID, run: other}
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

// DeviceHolders returns the runs that hold a device, in order of id.
func (f *File) DeviceHolders(device string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.holders[device]))
}

// IsDeviceHeld reports whether a run holds the device.
func (f *File) IsDeviceHeld(device string) bool { return len(f.DeviceHolders(device)) > 0 }

// ReleaseDevices releases all devices of a run.
func (f *File) ReleaseDevices(run string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, runs := range f.holders {
		delete(runs, run)
	}
}

// ReleaseAllDevices releases the devices of all runs, before a restart of the agent. The agent then calls AdoptDevices
// for each existing container.
func (f *File) ReleaseAllDevices() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.holders = map[string]map[string]int{}
}
