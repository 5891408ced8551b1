package gpu

import (
	"slices"

	"berth/internal/message"
)

// Notice is a warning about a device that can still be used, such as one whose PCIe link has too few lanes.
type Notice struct {
	Reason string `json:"reason" cbor:"1,keyasint" doc:"machine-readable reason, e.g. slow"`
	// Text must not contain numbers that keep changing, because every change adds an entry to the Raft log.
	message.Text `cbor:"2,keyasint,omitzero"`
}

// MaxNotices is the maximum number of notices per device.
const MaxNotices = 8

// ReasonExclusiveProcess is the notice reason for a GPU that only one process can use at a time.
const ReasonExclusiveProcess = "exclusive_process"

// IsExclusive reports whether only one process can use the device at a time, which means that runs can't share it.
func (d *Device) IsExclusive() bool {
	return slices.ContainsFunc(d.Notices, func(n Notice) bool { return n.Reason == ReasonExclusiveProcess })
}
