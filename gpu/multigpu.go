package gpu

import "cmp"

// Values of Fault.Reason for faults with the severity SingleGPUOnly. They concern NVLinks, which are the direct
// connections between GPUs.
const (
	ReasonLinksDown = "nvlink_down"
	// ReasonLinksStarting means that the driver has just started, and none of the host's links are up yet.
	ReasonLinksStarting = "nvlink_starting"
)

// IsSingleGPUOnly reports whether the device's worst fault affects only multi-GPU runs.
func (d *Device) IsSingleGPUOnly() bool { return d.Health != Healthy && d.Severity == SingleGPUOnly }

// FailsAllRuns reports whether the node has reported a device fault that affects single-GPU runs too.
func (d *Device) FailsAllRuns() bool { return d.Health != Healthy && !d.IsSingleGPUOnly() }

// MultiGPUProblem returns why a multi-GPU run can't start on the device. It's like Problem, but also reports faults
// with the severity SingleGPUOnly.
func (d *Device) MultiGPUProblem() Fault {
	if !d.IsSingleGPUOnly() {
		return d.Problem()
	}
	return cmp.Or(d.Problem(), d.reportedFault())
}

// NVLinks is the state of one GPU's NVLinks.
type NVLinks struct {
	// Up is the number of working links, including those that are asleep to save power.
	Up int `json:"up"`
	// Required is the minimum number of links that must be up for this GPU model in this kind of host. It's 0 if
	// the GPU may legitimately have no links, as with a card that has no NVLink bridge installed.
	Required int `json:"required,omitempty"`
	// IsPartOfMesh reports that the board's GPUs are linked without a switch, and that the host sees only some of
	// them, as a virtual machine might. Links to the other GPUs are down, so Up can differ between GPUs of the same
	// model.
	IsPartOfMesh bool `json:"part_of_mesh,omitempty"`
	// IsUnknown reports that the driver has returned an error for a link.
	IsUnknown bool `json:"unknown,omitempty"`
	// Advice says what to do about a bad link. Commands in it are enclosed in backquotes.
	Advice string `json:"advice,omitempty"`
}

// Error counts, summed over a GPU's NVLinks since the driver was loaded.
const (
	NVLinkCRCErrors  Quantity = "nvlink_crc_errors" // packets with a bad checksum
	NVLinkReplays    Quantity = "nvlink_replays"    // retransmitted packets
	NVLinkRecoveries Quantity = "nvlink_recoveries" // times that a link had to be retrained
)
