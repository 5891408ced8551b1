package gpu

import (
	"slices"

	"berth/internal/message"
)

// Fault is the reason why a device doesn't work, and what to do. The zero value is no
// fault.
type Fault struct {
	Reason string `json:"reason"` // machine-readable, such as "lost"
	message.Text
	// Severity is empty if the device itself works.
	Severity Severity `json:"severity,omitempty"`
	// Repair is empty if neither a reset nor a reboot is known to end the fault.
	Repair Repair `json:"repair,omitempty"`
	// CanClear reports that "berth admin device clear" ends the fault.
	CanClear bool `json:"can_clear,omitempty"`
}

// Repair is the mildest action that ends a fault.
type Repair string

// The repairs.
const (
	RepairReset  Repair = "reset"  // of the GPU
	RepairReboot Repair = "reboot" // of the host
)

// NodePlaceholder stands for the name of the node in the command of a fault or a notice. Only the cluster knows the name
// for sure, so the state fills it in.
const NodePlaceholder = "NODE"

// WithClearCommand appends the command "berth admin device clear" to the message. An operator needs the command after a
// repair that berth hasn't made and can't detect.
func (f Fault) WithClearCommand(uuid string) Fault {
	f.Text = f.Advise("If you fixed it another way: `berth admin device clear %s`", uuid)
	f.CanClear = true
	return f
}

// Severity says what the fault of a device means for runs. The empty severity means that no new run
// starts on the device, although the device itself works: for example, a process outside of berth uses
// the device.
type Severity string

// The severities of faults of the hardware or the driver.
const (
	Worn     Severity = "worn"   // the device must be reset or replaced soon: its runs go on, and no new run starts
	Broken   Severity = "broken" // runs on the device fail, hang, or may compute wrong results
	HostDown Severity = "node"   // like Broken, and only a reboot of the host repairs the device
	// SingleGPUOnly is the mildest severity: the device works alone, but not together with other GPUs. Runs with one GPU
	// start there; runs with several GPUs and members of gangs don't.
	SingleGPUOnly Severity = "single_gpu_only"
)

// IsBroken reports whether the runs on a device with this severity can't be trusted to go on.
func (s Severity) IsBroken() bool { return s == Broken || s == HostDown }

// IsWorseThan reports whether the severity has more effect on runs than another one.
func (s Severity) IsWorseThan(other Severity) bool {
	order := []Severity{SingleGPUOnly, "", Worn, Broken, HostDown}
	return slices.Index(order, s) > slices.Index(order, other)
}

// Outranks reports whether a fault has more effect on runs than another fault. If one of them means that the device is
// broken, the severity decides. Otherwise a fault that stops all programs comes first, because the policy on_fault =
// "observe" lets runs ignore the other faults.
func (f Fault) Outranks(other Fault) bool {
	if f.StopsAllPrograms() != other.StopsAllPrograms() && !f.Severity.IsBroken() && !other.Severity.IsBroken() {
		return f.StopsAllPrograms()
	}
	return f.Severity.IsWorseThan(other.Severity)
}
