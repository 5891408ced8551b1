package gpu

import "time"

// HealthCheck is the result of a test of a device. The test runs in a container that gets the device in the
// same way as a user's container.
type HealthCheck struct {
	At time.Time `json:"at,omitzero" cbor:"1,keyasint"`
	// Failure says what doesn't work, and what to do. Empty: the device has passed the test.
	Failure string `json:"failure,omitempty" cbor:"2,keyasint,omitempty" max:"message"`
	// Speeds of large copies, in bytes per second; 0: not measured.
	ToDevice   int64 `json:"to_device_bytes_per_second,omitempty" cbor:"3,keyasint,omitempty"`
	FromDevice int64 `json:"from_device_bytes_per_second,omitempty" cbor:"4,keyasint,omitempty"`
	ToPeer     int64 `json:"to_peer_bytes_per_second,omitempty" cbor:"5,keyasint,omitempty" doc:"GPU-to-GPU copy bandwidth in bytes per second"`
	// LoadSeconds is how long the device has computed without a pause, and Temperature the highest
	// temperature in that time in °C; 0: unknown.
	LoadSeconds int `json:"load_seconds,omitempty" cbor:"6,keyasint,omitempty"`
	Temperature int `json:"max_temperature_celsius,omitempty" cbor:"7,keyasint,omitempty"`
	// Note says what is worse than expected although the device has passed the test; empty: nothing.
	Note string `json:"note,omitempty" cbor:"8,keyasint,omitempty" max:"message"`
	// Compute is the speed of the test's kernel, in multiplications per second; 0: not measured.
	Compute int64 `json:"multiplications_per_second,omitempty" cbor:"401,keyasint,omitempty"`
	// IsInconclusive reports that Failure concerns only the test: programs may work on the device.
	IsInconclusive bool `json:"inconclusive,omitempty" cbor:"402,keyasint,omitempty" doc:"whether the check itself failed to run; the GPU remains schedulable"`
	// FailedPeers has the UUIDs of the GPUs to which copies fail, although the device works alone. Failure has the error.
	FailedPeers  []string `json:"failed_peers,omitempty" cbor:"403,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can't exchange data with"`
	WorkingPeers []string `json:"working_peers,omitempty" cbor:"404,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can exchange data with"`
	// StagedPeers has the UUIDs of the tested GPUs for which the driver offers no direct copies, as on most consumer cards.
	StagedPeers []string `json:"staged_peers,omitempty" cbor:"405,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can reach only through host memory"`
	// Order is the log position of the latest TestOrder that the node had accepted before the test began.
	Order Epoch `json:"order,omitzero" cbor:"400,keyasint,omitzero" api:"-"`
}

// HasFailed reports whether the test has found a fault.
func (v *HealthCheck) HasFailed() bool { return v.Failure != "" && !v.IsInconclusive }

// TestOrder asks a node to test a device before the next run of the device. A node without automatic tests ignores the
// order.
type TestOrder struct {
	Epoch        Epoch `json:"epoch" cbor:"1,keyasint"`
	DelaySeconds int64 `json:"delay_seconds,omitempty" cbor:"2,keyasint,omitempty"` // the order takes effect after this time
}

// Values of Fault.Reason.
const (
	ReasonHealthCheckFailed = "health_check_failed"
	ReasonPeerCopiesFail    = "copies_between_gpus_fail"
	ReasonChecking          = "checking" // no run starts on the device until the end of a test
)

// Values of Notice.Reason.
const (
	ReasonSlow                = "slow"
	ReasonUntested            = "untested"
	ReasonDirectCopiesBlocked = "direct_copies_blocked" // concerns the whole host
)
