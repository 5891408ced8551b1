package checkpoint

import (
	"slices"

	"berth/gpu"
	"berth/model"
)

// TestHistory holds what future tests need to know about a device's earlier ones. A test, also called a health check,
// is a container that berth runs to compute on GPUs and copy data between them.
type TestHistory struct {
	// DriverLoadID identifies the boot and driver load under which the device was last tested. A test is due whenever
	// it differs from the current ID, so RequestTest works by clearing it.
	DriverLoadID string `json:"load,omitempty"`
	// Order is the Raft log position of the latest test request from the cluster (gpu.TestOrder) that has taken effect.
	Order gpu.Epoch `json:"order,omitzero"`
	// FailedPeers lists the GPUs that this one failed to copy data to.
	FailedPeers []string `json:"failed_peers,omitempty"`
	// Peers holds the latest copy result for each other GPU, keyed by UUID. Modify it only through SetPeer.
	Peers map[string]Peer `json:"peers,omitempty"`
	// HasFailedUnderLoad is set if a stress test found the fault, in which case a short test might miss it.
	HasFailedUnderLoad bool `json:"failed_under_load,omitempty"`
	// Best holds the highest speeds measured so far.
	Best Speeds `json:"best,omitzero"`
	// DriverVersion is the driver that Best was measured with.
	DriverVersion string `json:"driver_version,omitempty"`
	// IsSpeedAccepted is set once an operator has accepted that this GPU is slower than others of its type.
	IsSpeedAccepted bool `json:"speed_accepted,omitempty"`
}

// Speeds holds the three speeds that a test measures: its CUDA kernel, copies to the GPU, and copies from the GPU. A
// speed that wasn't measured is zero.
type Speeds [3]int64

// SetDriverVersion records the driver version, unless it's empty. If the version has changed, it forgets the best CUDA
// kernel speed, because each driver compiles the kernel differently.
func (t *TestHistory) SetDriverVersion(version string) {
	const kernelSpeed = 0 // index into Speeds
	if version != "" && version != t.DriverVersion {
		t.Best[kernelSpeed] = 0
		t.DriverVersion = version
	}
}

// TestNotices is the key in DeviceHealth.Notices for the messages that tests leave for operators.
const TestNotices = "test"

// RequestTest asks for the device to be tested before its next run. It has no effect if automatic tests are off.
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

// HasHardwareFault reports whether the device has a fault that blocks all runs, not counting faults from tests or from
// processes outside of berth.
func (h DeviceHealth) HasHardwareFault() bool {
	// h is a copy, so this doesn't change the stored health.
	h.Foreign = gpu.Fault{}
	h.HealthCheck = gpu.Fault{}
	h.AwaitedTest = gpu.Fault{}
	fault := h.WorstFault()
	hasFault := fault != gpu.Fault{}
	return hasFault && fault.Severity != gpu.SingleGPUOnly // SingleGPUOnly still allows runs that use one GPU
}

// ReserveForTest reserves a whole device for the test container. It returns false if a run holds the device, ignoring
// runs for which hasEnded returns true.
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
