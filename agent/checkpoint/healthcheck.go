package checkpoint

import (
	"slices"

	"berth/gpu"
	"berth/model"
)

// TestHistory has the results of a device's earlier tests that later tests need.
type TestHistory struct {
	// DriverLoadID identifies the boot of the host and the loading of the driver before the latest test; empty: a test is
	// requested.
	DriverLoadID string    `json:"load,omitempty"`
	Order        gpu.Epoch `json:"order,omitzero"` // of the latest gpu.TestOrder that has taken effect
	// FailedPeers has the GPUs to which copies have failed.
	FailedPeers []string        `json:"failed_peers,omitempty"`
	Peers       map[string]Peer `json:"peers,omitempty"` // by UUID; see SetPeer
	// HasFailedUnderLoad reports that a stress test has found the fault, which a short test may miss.
	HasFailedUnderLoad bool   `json:"failed_under_load,omitempty"`
	Best               Speeds `json:"best,omitzero"`
	DriverVersion      string `json:"driver_version,omitempty"` // with which Best was measured
	// IsSpeedAccepted is set after an operator has accepted a lower speed than other GPUs of the same type have.
	IsSpeedAccepted bool `json:"speed_accepted,omitempty"`
}

// Speeds has the speeds of the test's CUDA kernel, of copies to a GPU, and of copies from a GPU; 0: not measured.
type Speeds [3]int64

// SetDriverVersion forgets the best speed of the CUDA kernel if the driver has changed, because each driver compiles the
// kernel in its own way. An empty version is unknown.
func (t *TestHistory) SetDriverVersion(version string) {
	if version != "" && version != t.DriverVersion {
		t.Best[0] = 0
		t.DriverVersion = version
	}
}

// TestNotices is the key in DeviceHealth.Notices for the messages that tests leave for operators.
const TestNotices = "test"

// RequestTest asks for a test before the next run of the device. A host without automatic tests ignores the request.
func (h *DeviceHealth) RequestTest() { h.Test.DriverLoadID = "" }

// HasTestNotice reports whether a test has left a notice with this reason.
func (h *DeviceHealth) HasTestNotice(reason string) bool {
	return slices.ContainsFunc(h.Notices[TestNotices], func(n gpu.Notice) bool { return n.Reason == reason })
}

// clearTest forgets the failure of the latest test, and requests a new test.
func (h *DeviceHealth) clearTest() {
	h.SetNotices(TestNotices)
	h.HealthCheck = gpu.Fault{}
	h.Test.FailedPeers = nil
	h.Test.HasFailedUnderLoad = false
	h.RequestTest()
}

// HasHardwareFault reports whether the device has a fault that keeps all runs away, and that neither a test nor a
// process outside of berth has caused.
func (h DeviceHealth) HasHardwareFault() bool {
	h.Foreign = gpu.Fault{}
	h.HealthCheck = gpu.Fault{}
	h.AwaitedTest = gpu.Fault{}
	fault := h.WorstFault()
	return fault != gpu.Fault{} && fault.Severity != gpu.SingleGPUOnly
}

// ReserveForTest reserves a whole device for the container of a test. The result is false if a run holds the device,
// unless hasEnded is true for this run.
func (f *File) ReserveForTest(container, device string, hasEnded func(run string) bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for run := range f.holders[device] {
		if run != container && !hasEnded(run) {
			return false
		}
	}
	f.addHolder(container, []model.DeviceAllocation{{UUID: device, Milli: gpu.MilliPerDevice}})
	return true
}
