package gpu

import "cmp"

// Reasons of faults with the severity SingleGPUOnly.
const (
	ReasonLinksDown = "nvlink_down"
	// ReasonLinksStarting says that no link of the host is up yet, shortly after the start of the driver.
	ReasonLinksStarting = "nvlink_starting"
)

// IsSingleGPUOnly reports whether the worst fault of the device affects only runs that use several GPUs together.
func (d *Device) IsSingleGPUOnly() bool { return d.Health != Healthy && d.Severity == SingleGPUOnly }

// FailsAllRuns reports whether the node has reported a fault of the device that also affects runs with one GPU.
func (d *Device) FailsAllRuns() bool { return d.Health != Healthy && !d.IsSingleGPUOnly() }

// ShownProblem returns why a run with several GPUs can't start on a device: Problem, or else a fault with the severity
// SingleGPUOnly.
func (d *Device) ShownProblem() Fault {
	if !d.IsSingleGPUOnly() {
		return d.Problem()
	}
	return cmp.Or(d.Problem(), d.reportedFault())
}

// NVLinks is the state of the NVLinks of one GPU.
type NVLinks struct {
	Up int `json:"up"` // number of links that work, including links that sleep to save power
	// Required is the least number of links that must be up on any GPU of this model in such a host; 0: the GPU may
	// have no links, like a card without a bridge.
	Required int `json:"required,omitempty"`
	// IsPartOfMesh reports that the host has only some GPUs of a board without switches, as a virtual machine may have.
	// The links to the other GPUs are down, so GPUs of the same model differ in Up.
	IsPartOfMesh bool `json:"part_of_mesh,omitempty"`
	// IsUnknown reports that the driver has returned an error for a link.
	IsUnknown bool   `json:"unknown,omitempty"`
	Advice    string `json:"advice,omitempty"` // what to do about a bad link, for message.Text.AdviseFromTable
}

// Counters of errors on all NVLinks of a GPU since the driver was loaded.
const (
	NVLinkCRCErrors  Quantity = "nvlink_crc_errors" // packets with a wrong checksum
	NVLinkReplays    Quantity = "nvlink_replays"    // packets that were sent again
	NVLinkRecoveries Quantity = "nvlink_recoveries" // times that a link had to be trained again
)
