package gpu

import "slices"

// Fault is the reason why a device doesn't work, and what to do. The zero value is no
// fault.
type Fault struct {
	Reason  string `json:"reason"`  // machine-readable, such as "lost"
	Message string `json:"message"` // for people
	// Severity is empty if the device itself works.
	Severity Severity `json:"severity,omitempty"`
}

// Reasons of faults for which IsAbsence is true.
const (
	ReasonLost         = "lost"
	ReasonUnresponsive = "unresponsive"
)

// IsAbsence reports whether the driver has no access to the device. Such a fault ends when
// the driver answers for the device again.
func (f Fault) IsAbsence() bool { return f.Reason == ReasonLost || f.Reason == ReasonUnresponsive }

// WithClearCommand appends the command "berth device clear" to the message. After a repair, an operator needs the
// command if berth can't detect the repair. Otherwise the command only ends the fault sooner.
func (f Fault) WithClearCommand(uuid string) Fault {
	f.Message += "; if the fault stays after the repair: berth device clear " + uuid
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
	HostDown Severity = "host"   // like Broken, and only a reboot of the host repairs the device
)

// IsBroken reports whether the runs on a device with this severity can't be trusted to go on.
func (s Severity) IsBroken() bool { return s == Broken || s == HostDown }

// IsWorseThan reports whether the severity has more effect on runs than another one.
func (s Severity) IsWorseThan(other Severity) bool {
	order := []Severity{"", Worn, Broken, HostDown}
	return slices.Index(order, s) > slices.Index(order, other)
}
