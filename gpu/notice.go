package gpu

import (
	"slices"

	"berth/internal/message"
)

// Notice is a finding about a device that doesn't prevent runs there, such as a PCIe link with too few lanes.
type Notice struct {
	Reason string `json:"reason" cbor:"1,keyasint" doc:"machine-readable reason, e.g. slow"`
	// Each new text is an entry in the Raft log, so the text has no numbers that change all the time.
	message.Text `cbor:"2,keyasint,omitzero"`
}

// MaxNotices limits the notices of one device.
const MaxNotices = 8

// ReasonExclusiveProcess is the reason of the notice of a GPU that only one process at a time can use.
const ReasonExclusiveProcess = "exclusive_process"

// IsExclusive reports whether only one process at a time can use the device, so that runs can't share the device.
func (d *Device) IsExclusive() bool {
	return slices.ContainsFunc(d.Notices, func(n Notice) bool { return n.Reason == ReasonExclusiveProcess })
}
