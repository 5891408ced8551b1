package gpu

import (
	"slices"

	"berth/internal/message"
)

// Fault says why a device can't be used and what to do about it. The zero value means that there is no fault.
type Fault struct {
	Reason string `json:"reason"` // machine-readable, such as "lost"
	message.Text
	// Severity is empty if the device itself works, and something else keeps runs off it.
	Severity Severity `json:"severity,omitempty"`
	// Repair is empty if neither a reset nor a reboot is known to fix the fault.
	Repair Repair `json:"repair,omitempty"`
	// CanClear reports that "berth admin device clear" clears the fault.
	CanClear bool `json:"can_clear,omitempty"`
}

// Repair is the least disruptive action that fixes a fault.
type Repair string

// The kinds of repair.
const (
	RepairReset  Repair = "reset"  // reset the GPU
	RepairReboot Repair = "reboot" // reboot the node
)

// NodePlaceholder stands in for the node's name in a command that a fault or notice suggests. Only the cluster state
// has the authoritative name, so package state replaces the placeholder.
const NodePlaceholder = "NODE"

// WithClearCommand returns f with advice to run "berth admin device clear". Operators need that command after a
// repair that berth didn't make and can't detect.
func (f Fault) WithClearCommand(uuid string) Fault {
	f.Text = f.Advise("If you fixed it another way: `berth admin device clear %s`", uuid)
	f.CanClear = true
	return f
}

// Severity says how a device's fault affects runs, which are users' containers. The empty severity means that the
// device itself works, but no new run can start on it, for example because a process outside of berth is using it.
type Severity string

// The severities of hardware and driver faults.
const (
	Worn     Severity = "worn"   // needs a reset or replacement soon; current runs continue, but no new ones start
	Broken   Severity = "broken" // runs on the device fail, hang, or may compute wrong results
	NodeDown Severity = "node"   // like Broken, but only rebooting the node fixes it

	// SingleGPUOnly is the mildest severity: the device works alone, but not together with other GPUs.
	// Single-GPU runs can start on it, but multi-GPU runs and members of a multi-node job can't.
	SingleGPUOnly Severity = "single_gpu_only"
)

// IsBroken reports whether runs on a device with this severity can no longer be trusted.
func (s Severity) IsBroken() bool { return s == Broken || s == NodeDown }

// IsWorseThan reports whether s affects runs more than other does.
func (s Severity) IsWorseThan(other Severity) bool {
	mildestFirst := []Severity{SingleGPUOnly, "", Worn, Broken, NodeDown}
	return slices.Index(mildestFirst, s) > slices.Index(mildestFirst, other)
}

// Outranks reports whether f affects runs more than other does. The worse severity normally wins.
//
// Among faults that don't mean a broken device, one that stops all programs (such as ReasonFabricDown) beats one that
// doesn't. That's because the setting on_fault = "observe" lets runs ignore the second kind.
func (f Fault) Outranks(other Fault) bool {
	eitherBroken := f.Severity.IsBroken() || other.Severity.IsBroken()
	if !eitherBroken && f.StopsAllPrograms() != other.StopsAllPrograms() {
		return f.StopsAllPrograms()
	}
	return f.Severity.IsWorseThan(other.Severity)
}
