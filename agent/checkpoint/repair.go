package checkpoint

import (
	"slices"

	"berth/gpu"
)

// NoteReset records a reset of the device. The reset ends the faults that are known only from earlier events of the
// driver.
func (h *DeviceHealth) NoteReset() {
	h.clearEvent()
	// Low values are measurements below what is normal for this GPU. If one stays low, it doesn't become the new normal.
	h.markLowValuesRepaired(false /* accepted */)
	h.Memory.DriverLoadID = "" // a reset, like a reload of the driver, may change how much memory the idle GPU uses
}

// StoppedServices returns the services that a repair has stopped, or was going to stop, and hasn't started again.
func (f *File) StoppedServices() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.data.StoppedServices)
}

// SetStoppedServices stores the services that must be started again.
func (f *File) SetStoppedServices(services []string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.data
	next.StoppedServices = services
	return f.save(next)
}

// FaultWithoutTest returns the worst fault that a successful test of the device wouldn't end.
func (h DeviceHealth) FaultWithoutTest() gpu.Fault {
	h.HealthCheck = gpu.Fault{}
	h.AwaitedTest = gpu.Fault{}
	return h.WorstFault()
}
