package gpu

import "time"

// HealthCheck is the result of testing a device. The test runs in a container that's given the device in the same way
// as a user's container.
type HealthCheck struct {
	At time.Time `json:"at,omitzero" cbor:"1,keyasint"`
	// Failure says what doesn't work and what to do about it. It's empty if the device passed.
	Failure string `json:"failure,omitempty" cbor:"2,keyasint,omitempty" max:"message"`

	// ToDevice, FromDevice and ToPeer are the speeds of large copies in bytes per second, or 0 if not measured.
	ToDevice   int64 `json:"to_device_bytes_per_second,omitempty" cbor:"3,keyasint,omitempty"`
	FromDevice int64 `json:"from_device_bytes_per_second,omitempty" cbor:"4,keyasint,omitempty"`
	ToPeer     int64 `json:"to_peer_bytes_per_second,omitempty" cbor:"5,keyasint,omitempty" doc:"GPU-to-GPU copy bandwidth in bytes per second"`

	// LoadSeconds is how long the device was kept under continuous load.
	LoadSeconds int `json:"load_seconds,omitempty" cbor:"6,keyasint,omitempty"`
	// Temperature is the peak temperature under that load in °C, or 0 if unknown.
	Temperature int `json:"max_temperature_celsius,omitempty" cbor:"7,keyasint,omitempty"`
	// Note says what, if anything, was worse than expected on a device that passed.
	Note string `json:"note,omitempty" cbor:"8,keyasint,omitempty" max:"message"`
	// Compute is the speed of the test kernel in multiplications per second, or 0 if not measured.
	Compute int64 `json:"multiplications_per_second,omitempty" cbor:"401,keyasint,omitempty"`
	// IsInconclusive reports that Failure is a problem with the test itself, so the device might be fine.
	IsInconclusive bool `json:"inconclusive,omitempty" cbor:"402,keyasint,omitempty" doc:"whether the check itself failed to run; the GPU remains schedulable"`

	// FailedPeers lists the UUIDs of the GPUs that this device can't copy to, even though it works on its own.
	// The error is in Failure.
	FailedPeers  []string `json:"failed_peers,omitempty" cbor:"403,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can't exchange data with"`
	WorkingPeers []string `json:"working_peers,omitempty" cbor:"404,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can exchange data with"`
	// StagedPeers lists the UUIDs of the tested GPUs that the driver can't copy to directly, which is normal for
	// most consumer cards.
	StagedPeers []string `json:"staged_peers,omitempty" cbor:"405,keyasint,omitempty" max:"gpus" doc:"GPUs that this GPU can reach only through host memory"`

	// Order identifies the request that this result answers. It's the Epoch of the latest TestOrder that the node
	// had accepted when the test started.
	Order Epoch `json:"order,omitzero" cbor:"400,keyasint,omitzero" api:"-"`
}

// HasFailed reports whether the health check found a fault.
func (c *HealthCheck) HasFailed() bool { return c.Failure != "" && !c.IsInconclusive }

// TestOrder asks a node to run a health check on a device before the next run starts there. The request is ignored by
// nodes that have automatic health checks turned off.
type TestOrder struct {
	// Epoch is the request's position in the Raft log.
	Epoch Epoch `json:"epoch" cbor:"1,keyasint"`
	// DelaySeconds is how long to wait before the request takes effect.
	DelaySeconds int64 `json:"delay_seconds,omitempty" cbor:"2,keyasint,omitempty"`
}

// Values of Fault.Reason.
const (
	ReasonHealthCheckFailed = "health_check_failed"
	ReasonPeerCopiesFail    = "copies_between_gpus_fail"
	ReasonChecking          = "checking" // no run starts on the device until its health check finishes
)

// Values of Notice.Reason.
const (
	ReasonSlow                = "slow"
	ReasonUntested            = "untested"
	ReasonDirectCopiesBlocked = "direct_copies_blocked" // applies to the whole node
)
