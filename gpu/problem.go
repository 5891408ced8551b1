package gpu

import "fmt"

// NameOn returns the name of a device of a host for messages, such as "GPU 3 of gpu-1
// (A100-SXM4-80GB)".
func (i *Info) NameOn(host string) string {
	if i.Parent != "" { // the index counts the MIG devices of one GPU
		return fmt.Sprintf("%s of %s (%s)", i.UUID, host, i.Type)
	}
	return fmt.Sprintf("GPU %d of %s (%s)", i.Index, host, i.Type)
}

// Reasons of problems for which IsIntended is true.
const (
	ReasonUnusable   = "unusable"
	ReasonBlocked    = "blocked"
	ReasonUnaccepted = "unaccepted"
)

// ReasonMissing is the reason of the fault of a device that the driver doesn't list any more.
const ReasonMissing = "missing"

// ReasonHeldByOther is the reason of the fault of a device that a process outside of berth uses.
const ReasonHeldByOther = "held_by_other"

// IsIntended reports whether the problem of a device needs no warning. Either an operator has caused the problem, for
// example with MIG mode or the node's configuration, or the node has a warning already: about a quarantined container
// that uses the device, or about hardware that isn't accepted.
func (f Fault) IsIntended() bool {
	return f.Reason == ReasonUnusable || f.Reason == ReasonBlocked || f.Reason == ReasonUnaccepted
}

// Problem returns why no run can start on a device. The zero value means that runs can start.
func (d *Device) Problem() Fault {
	switch {
	case d.Missing && d.LeftHost:
		return Fault{ReasonMissing, "the driver hasn't found the GPU since the host booted: if the GPU was taken out, run berth device forget " + d.UUID +
			"; otherwise check its seat and power", Broken}
	case d.Missing && d.Parent != "":
		return Fault{ReasonMissing, "the MIG device was destroyed: stop its run", Broken}
	case d.Missing:
		return Fault{ReasonMissing, "the driver doesn't list the GPU any more: look for \"NVRM\" in the kernel log, and reboot the host", Broken}
	case d.Health != Healthy:
		return Fault{d.Reason, d.Message, d.Severity}
	case !d.RunsFailSince.IsZero():
		return Fault{Reason: ReasonRunsFail, Message: RunsFailText + "repair the GPU or its driver, and then run berth device clear " + d.UUID}
	}
	for _, h := range d.Holders {
		if h.Stuck {
			return Fault{Reason: "release_unconfirmed", Message: h.Message}
		}
	}
	switch {
	case d.Unaccepted:
		return Fault{Reason: ReasonUnaccepted, Message: "the GPU is new or has changed, and isn't accepted yet: a cluster admin can run berth node accept " + d.Node}
	case d.Unusable != "":
		return Fault{Reason: ReasonUnusable, Message: d.Unusable}
	case d.Blocked != "":
		return Fault{Reason: ReasonBlocked, Message: "the quarantined container " + d.Blocked + " uses the GPU: see berth node orphans"}
	}
	return Fault{}
}

// IsLost reports whether the driver has no access to the device.
func (d *Device) IsLost() bool { return d.Missing || d.Health != Healthy && d.Problem().IsAbsence() }

// CanRunWithFault reports whether the device has a fault of its hardware or its driver, but can still be used. The
// driver must have access to the device, and no process outside of berth may use the device.
func (d *Device) CanRunWithFault() bool {
	return d.Health != Healthy && d.Severity != "" && !d.IsLost()
}
