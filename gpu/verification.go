package gpu

import "time"

// Verification is the result of a test of a device. The test runs in a container that gets the device in the
// same way as a user's container.
type Verification struct {
	At time.Time `json:"at,omitzero" cbor:"1,keyasint"`
	// Failure says what doesn't work, and what to do. Empty: the device has passed the test.
	Failure string `json:"failure,omitempty" cbor:"2,keyasint,omitempty" max:"message"`
	// Speeds of large copies, in bytes per second; 0: not measured.
	ToDevice   int64 `json:"to_device_bytes_per_second,omitempty" cbor:"3,keyasint,omitempty"`
	FromDevice int64 `json:"from_device_bytes_per_second,omitempty" cbor:"4,keyasint,omitempty"`
	ToPeer     int64 `json:"to_peer_bytes_per_second,omitempty" cbor:"5,keyasint,omitempty" doc:"of copies to another GPU of the host"`
	// LoadSeconds is how long the device has computed without a pause, and Temperature the highest
	// temperature in that time in °C; 0: unknown.
	LoadSeconds int `json:"load_seconds,omitempty" cbor:"6,keyasint,omitempty"`
	Temperature int `json:"max_temperature_celsius,omitempty" cbor:"7,keyasint,omitempty"`
	// Note says what is worse than expected although the device has passed the test; empty: nothing.
	Note string `json:"note,omitempty" cbor:"8,keyasint,omitempty" max:"message"`
}

// Values of Fault.Reason: the device has failed its test, or gets no new runs until its test has ended.
const (
	ReasonVerificationFailed = "verification_failed"
	ReasonVerifying          = "verifying"
)
