package checkpoint

import "berth/gpu"

// SetVerification stores the fault that a test of the device has found, and the version of the driver during the test.
// The zero fault means that the device has passed.
func (h *DeviceHealth) SetVerification(fault gpu.Fault, driver string) {
	h.Verification, h.VerifiedDriver, h.AwaitedTest = fault, driver, gpu.Fault{}
}

// AwaitVerification keeps runs off a device until the end of a test, without a change of the result of the latest test.
// why is the message for users. An empty why ends the wait.
func (h *DeviceHealth) AwaitVerification(why string) {
	h.AwaitedTest = gpu.Fault{}
	if why != "" {
		h.AwaitedTest = gpu.Fault{Reason: gpu.ReasonVerifying, Message: why}
	}
}

// IsAwaitingVerification reports whether runs must wait for the end of a test of the device.
func (h DeviceHealth) IsAwaitingVerification() bool { return h.AwaitedTest != gpu.Fault{} }

// hasHardwareFault reports whether the driver has shown a fault of the device.
func (h *DeviceHealth) hasHardwareFault() bool {
	return h.Driver != gpu.Fault{} || h.Event != gpu.Fault{} || h.Reading != gpu.Fault{}
}
