package gpu

import (
	"context"
	"errors"
	"time"
)

// Driver is the access to the GPUs of this host. Each vendor of GPUs has an implementation; DESIGN.md says what
// belongs to an implementation. All methods are safe for concurrent use.
type Driver interface {
	// Inventory lists all devices. On a host without a driver it returns Source
	// "none" and a Message instead of an error. Devices that don't answer are in Faults.
	// Inventory returns ErrStarting until the driver has initialised the GPUs.
	Inventory(ctx context.Context) (Inventory, error)
	// Readings returns the current readings of all devices. Readings skips devices
	// that can't be read.
	Readings(ctx context.Context) ([]Reading, error)
	// Processes lists all processes that use a device, including those outside of
	// berth.
	Processes(ctx context.Context) ([]Process, error)
	// UsedMemory returns the memory in use on each device. UsedMemory is much faster than Readings, and skips devices
	// that can't be read.
	UsedMemory(ctx context.Context) ([]MemoryUse, error)
	// Events calls handle for each event of a device, one at a time, until ctx
	// ends. Events may be lost while the driver restarts.
	Events(ctx context.Context, handle func(Event)) error
	// ContainerDevice returns what a container needs for a device of the latest inventory.
	ContainerDevice(info Info) ContainerDevice
	// MakeSlice removes the MIG slices that an order names, and makes the new slice on a GPU in Inventory.Sliceable. If
	// the new slice exists already, MakeSlice changes nothing.
	MakeSlice(ctx context.Context, gpu string, order SliceOrder) error
	// ResetAdvice says how an operator resets the GPU with an index; -1: the index is unknown.
	ResetAdvice(index int) string
	// RetryFailed resets the back-off of all failed devices, so that the next Inventory tries these devices again.
	RetryFailed()
	// Status returns the cached state. Status makes no call to the vendor's library.
	Status() DriverStatus
	Close() error
}

// ErrUnresponsive reports that the driver didn't answer in time, or that its
// library crashed.
var ErrUnresponsive = errors.New("the GPU driver does not answer")

// ErrStarting reports that the driver is initialising the GPUs. A wrapping error may add advice, but
// no numbers that change with time, because the node reports each new text to the cluster.
var ErrStarting = errors.New("the driver is initialising the GPUs")

// DriverLibDir is the directory in containers for libraries of the GPU driver. If a ContainerDevice has a file below
// this directory, the directory comes first in LD_LIBRARY_PATH of all processes: the loader cache of the image doesn't
// know the driver's libraries.
const DriverLibDir = "/.berth/driver"

// ContainerDevice has what a container needs for a device, like a device of a CDI spec. The container gets access to
// no other device.
type ContainerDevice struct {
	Name  string // UUID of the device
	Nodes []DeviceNode
	Files []DriverFile
	Env   map[string]string // environment variables
}

// DeviceNode is a character device in a container.
type DeviceNode struct {
	Path         string // in the container
	Major, Minor int64
}

// DriverFile is a file of the driver that is mounted read-only in containers.
type DriverFile struct {
	Source, Target string // absolute paths on the host and in the container
}

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventError        EventKind = "xid"            // Code is the driver's number for the error
	EventSingleBitECC EventKind = "ecc_single_bit" // corrected
	EventDoubleBitECC EventKind = "ecc_double_bit" // not corrected
	EventLost         EventKind = "lost"           // the driver has lost the device, or doesn't answer for it
	EventRecovered    EventKind = "back"           // a lost device answers again
)

// Event is an event of one device.
type Event struct {
	UUID string    `json:"uuid"`
	Kind EventKind `json:"kind"`
	Code uint64    `json:"code,omitempty"`
	At   time.Time `json:"at"`
	// Fault is the fault of the device that the event reports. On a device with a RecoveryAction, the fault is
	// preliminary: the next Reading decides.
	Fault Fault `json:"fault,omitzero"`
	// ProgramError tells the user what the user's program did wrong on the device. The device stays healthy.
	ProgramError Fault `json:"program_error,omitzero"`
	// HasNewAction reports that the driver recommends another recovery action for the device.
	HasNewAction bool `json:"new_action,omitempty"`
}

// IsHardwareError reports whether an event may change the recovery action that the driver recommends
// for the device.
func (e *Event) IsHardwareError() bool {
	return e.Kind == EventDoubleBitECC || e.Kind == EventError && e.ProgramError == Fault{}
}

// DriverStatus is the state of a Driver.
type DriverStatus struct {
	LastSuccess  time.Time `json:"last_success,omitzero"`  // last successful call to the driver
	Unresponsive bool      `json:"unresponsive,omitempty"` // the last call wasn't answered
	Message      string    `json:"message,omitempty"`      // last error, for people
	Restarts     uint64    `json:"restarts,omitempty"`     // of the process that calls the driver
	DriverLoad   string    `json:"driver_load,omitempty"`  // changes when the driver is loaded again; empty: no driver
}
