package gpu

import "time"

// Event is an event of one device.
type Event struct {
	UUID string    `json:"uuid"`
	Kind EventKind `json:"kind"`
	Code uint64    `json:"code,omitempty"`
	At   time.Time `json:"at"`
	// Fault is the fault of the device that the event reports. For some devices, the driver itself recommends what to do
	// after an error (RecoveryAction). There the fault is preliminary: the recommendation in the next Reading of the
	// device decides.
	Fault Fault `json:"fault,omitzero"`
	// IsFinal reports that Fault stays whatever the RecoveryAction is, because the cause is outside of the device.
	IsFinal bool `json:"final,omitempty"`
	// MayBeOfGraphics reports that programs that draw cause this Fault on healthy devices too.
	MayBeOfGraphics bool `json:"of_graphics,omitempty"`
	// Notice tells operators of an error after which the device goes on working.
	Notice Notice `json:"notice,omitzero"`
	// ProgramError tells the user why the user's program has failed on the device. The device stays healthy.
	ProgramError Fault `json:"program_error,omitzero"`
	// IfRepeated is set for a ProgramError that faulty hardware can cause too. IfRepeated is the notice for a device on
	// which the programs of several people have had such errors.
	IfRepeated Notice `json:"if_repeated,omitzero"`
	// HasNewAction reports that the driver recommends another recovery action for the device.
	HasNewAction bool `json:"new_action,omitempty"`
	// IsOld reports that the event happened before the call of Driver.Events. Other runs may have used the device then.
	IsOld bool `json:"old,omitempty"`
	// IsDuplicate reports that the driver has reported the same occurrence in another way too.
	IsDuplicate bool `json:"duplicate,omitempty"`
	// Repeats is the number of further equal events that this event stands for.
	Repeats int `json:"repeats,omitempty"`
}

// IsHardwareError reports whether an event may change the recovery action that the driver recommends
// for the device.
func (e *Event) IsHardwareError() bool {
	return e.Kind == EventDoubleBitECC || e.Kind == EventSwitchError || e.Kind == EventError && (e.ProgramError == Fault{} || e.Notice != Notice{})
}

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventError        EventKind = "xid"            // Code is the driver's number for the error
	EventSwitchError  EventKind = "sxid"           // a fatal error of a switch between GPUs; Code is the driver's number
	EventSingleBitECC EventKind = "ecc_single_bit" // corrected
	EventDoubleBitECC EventKind = "ecc_double_bit" // not corrected
	EventLost         EventKind = "lost"           // the driver has lost the device, or doesn't answer for it
	EventRecovered    EventKind = "back"           // a lost device answers again
)

// EventKinds lists all kinds of events.
var EventKinds = []EventKind{EventError, EventSwitchError, EventSingleBitECC, EventDoubleBitECC, EventLost, EventRecovered}
