package checkpoint

import (
	"slices"

	"berth/gpu"
)

// NoteReset records that the device has been reset, which clears the faults from earlier driver events.
func (h *DeviceHealth) NoteReset() {
	h.clearEvent()

	// A setting that's still too low after the reset must not become the new normal.
	h.markLowValuesRepaired(false /* accepted */)

	// Like a driver reload, a reset may change how much memory the idle GPU uses. Clearing the ID makes the next
	// measurement the new baseline.
	h.Memory.DriverLoadID = ""
}

// StoppedServices returns the systemd services that a GPU repair has stopped, or was about to stop, and hasn't
// restarted yet.
func (f *File) StoppedServices() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.data.StoppedServices)
}

// SetStoppedServices records the services that need to be restarted.
func (f *File) SetStoppedServices(services []string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.data
	next.StoppedServices = services
	return f.save(next)
}

// FaultWithoutTest returns the worst fault that would remain if the device passed a test.
func (h DeviceHealth) FaultWithoutTest() gpu.Fault {
	// h is a copy, so this doesn't change the stored health.
	h.HealthCheck = gpu.Fault{}
	h.AwaitedTest = gpu.Fault{}
	return h.WorstFault()
}
