package gpu

import "time"

// Event is something that happened to a device, usually an error. The first four fields say what the driver reported.
// Fault, Notice and ProgramError are berth's interpretation: the device can't be used, operators should be warned, or
// the user's program was to blame.
type Event struct {
	UUID string    `json:"uuid"`
	Kind EventKind `json:"kind"`
	Code uint64    `json:"code,omitempty"`
	At   time.Time `json:"at"`

	// Fault is the device fault that the event indicates. On some devices, the driver recommends its own
	// RecoveryAction after an error. For those devices, Fault is provisional until the next Sample shows the
	// driver's recommendation, which takes precedence.
	Fault Fault `json:"fault,omitzero"`
	// IsFinal reports that Fault stands regardless of the RecoveryAction, because the cause is outside the device.
	IsFinal bool `json:"final,omitempty"`
	// MayBeGraphics reports that graphics applications can trigger this Fault on a healthy device.
	MayBeGraphics bool `json:"of_graphics,omitempty"`
	// Notice tells operators about an error that leaves the device working.
	Notice Notice `json:"notice,omitzero"`

	// ProgramError tells the user why their program failed on the device. The device stays healthy.
	ProgramError Fault `json:"program_error,omitzero"`
	// IfRepeated is set for a ProgramError that faulty hardware can also cause. It's the notice to raise if
	// several users' programs hit such errors on the same device.
	IfRepeated Notice `json:"if_repeated,omitzero"`

	// HasNewAction reports that the driver's recommended recovery action for the device has changed.
	HasNewAction bool `json:"new_action,omitempty"`
	// IsOld reports that the event predates the call to Driver.Events, so other runs may have held the device then.
	IsOld bool `json:"old,omitempty"`
	// IsDuplicate reports that the driver also reported the same occurrence through another channel.
	IsDuplicate bool `json:"duplicate,omitempty"`
	// Repeats is the number of additional identical events that were merged into this one.
	Repeats int `json:"repeats,omitempty"`
}

// IsHardwareError reports whether the event is an error in the device or a switch, as opposed to an error that's purely
// the program's fault. Such an event may change the recovery action that the driver recommends for the device.
func (e *Event) IsHardwareError() bool {
	switch e.Kind {
	case EventDoubleBitECC, EventSwitchError:
		return true
	case EventError:
		onlyProgramError := e.ProgramError != Fault{} && e.Notice == Notice{}
		return !onlyProgramError
	default:
		return false
	}
}

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventError        EventKind = "xid"            // a GPU error, with the driver's error number in Code
	EventSwitchError  EventKind = "sxid"           // a fatal error in a switch between GPUs, with its number in Code
	EventSingleBitECC EventKind = "ecc_single_bit" // a corrected memory error
	EventDoubleBitECC EventKind = "ecc_double_bit" // an uncorrected memory error
	EventLost         EventKind = "lost"           // the driver lost the device, or calls for it get no response
	EventRecovered    EventKind = "back"           // a lost device is responding again
)

// EventKinds lists all kinds of events.
var EventKinds = []EventKind{
	EventError, EventSwitchError, EventSingleBitECC, EventDoubleBitECC, EventLost, EventRecovered,
}
