package gpu

import (
	"cmp"

	"berth/internal/message"
)

// Problem returns why no run (a user's container) can start on the device, or the zero Fault if runs can start.
// If there are several reasons, it returns the first one that it checks.
func (d *Device) Problem() Fault {
	// First, check whether the device is missing or doesn't work.
	switch {
	case d.Missing && d.Simulated:
		return Fault{
			Reason:   ReasonMissing,
			Severity: Broken,
			Text: message.New("node no longer simulates this GPU").
				Advise("To remove it from the inventory: `berth admin device forget %s`", d.UUID),
		}
	case d.Missing && d.LeftHost:
		return Fault{
			Reason:   ReasonMissing,
			Severity: Broken,
			Text: message.New("GPU hasn't been detected since the node booted").
				Advise("Check that it's seated and has power. If you removed it: `berth admin device forget %s`", d.UUID),
		}
	case d.Missing && d.Parent != "": // a MIG slice
		return Fault{
			Reason:   ReasonMissing,
			Severity: Broken,
			Text: message.New("MIG device was destroyed").
				Advise("Stop the run that was using it"),
		}
	case d.Missing:
		return Fault{
			Reason:   ReasonMissing,
			Severity: Broken,
			Repair:   RepairReboot,
			Text: message.New("driver no longer lists the GPU").
				Advise("Check the kernel log for \"NVRM\", then reboot the node: `berth admin device repair %s --reboot`", d.UUID),
		}
	case d.FailsAllRuns():
		return d.reportedFault()
	case !d.RunsFailSince.IsZero(): // suspended because runs keep failing on it
		return Fault{
			Reason:   ReasonRunsFail,
			CanClear: true,
			Text:     RunsFailText("fix the GPU or its driver", "berth admin device clear "+d.UUID),
		}
	}

	// A holder is stuck if its run has finished but the node can't release the device.
	for _, h := range d.Holders {
		if h.Stuck {
			return Fault{Reason: "release_unconfirmed", Text: h.Text}
		}
	}

	// Finally, check whether something else keeps runs off the device, such as a repair or an operator's drain.
	switch {
	case d.RepairDrain() != "":
		return d.repairProblem()
	case d.IsDrained():
		return Fault{
			Reason: ReasonDrained,
			Text: message.New("GPU has been %s", d.DescribeDrains()).
				Advise("A cluster admin can re-enable it: `berth admin device enable %s --all`", cmp.Or(d.Parent, d.UUID)),
		}
	case d.Unaccepted:
		return Fault{
			Reason: ReasonUnaccepted,
			Text: message.New("new or changed GPU hasn't been accepted yet").
				Advise("A cluster admin can accept it: `berth admin node accept %s`", d.Node),
		}
	case d.Unusable != "" && d.UnusableAdvice != "":
		return Fault{Reason: ReasonUnusable, Text: message.Plain(d.Unusable).Advise("%s", d.UnusableAdvice)}
	case d.Unusable != "":
		return Fault{Reason: ReasonUnusable, Text: message.Plain(d.Unusable)}
	case d.Blocked != "":
		return Fault{
			Reason: ReasonBlocked,
			Text: message.New("GPU is in use by quarantined container %s", d.Blocked).
				Advise("For details: `berth admin node orphans`"),
		}
	case d.IsBeingTested():
		return Fault{Reason: d.Reason, Text: d.Text}
	}
	return Fault{}
}

// reportedFault returns the fault that the device's node has reported.
func (d *Device) reportedFault() Fault {
	return Fault{Reason: d.Reason, Text: d.Text, Severity: d.Severity, Repair: d.Repair, CanClear: d.CanClear}
}

// IsBeingTested reports whether runs are waiting for the device's health check to finish.
func (d *Device) IsBeingTested() bool { return d.Reason == ReasonChecking }

// IsLost reports whether the driver can't reach the device.
func (d *Device) IsLost() bool {
	if d.Missing {
		return true
	}
	return d.Health != Healthy && d.Problem().IsUnreachable()
}

// CanRunWithFault reports whether the device has a hardware or driver fault, but could still be used. The driver must
// be able to reach the device, and no process outside of berth may be using it.
func (d *Device) CanRunWithFault() bool {
	hardwareOrDriverFault := d.Severity != ""
	return d.FailsAllRuns() && hardwareOrDriverFault && !d.IsLost()
}
