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
	// Samples returns the current samples of all devices. Samples skips devices
	// that can't be read.
	Samples(ctx context.Context) ([]Sample, error)
	// Processes lists all processes that use a device, including those outside of
	// berth.
	Processes(ctx context.Context) ([]Process, error)
	// UsedMemory returns the memory in use on each device. UsedMemory is much faster than Samples, and skips devices
	// that can't be read, or whose memory the kernel of the host uses too.
	UsedMemory(ctx context.Context) ([]MemoryUse, error)
	// Events calls handle for each event of a device, one at a time, until ctx
	// ends. Events may be lost while the driver restarts. The first events may be older than the call.
	Events(ctx context.Context, handle func(Event)) error
	// ContainerDevice returns what a container needs for a device of the latest inventory.
	ContainerDevice(info Info) ContainerDevice
	// FindOpeners returns the processes that must end before the GPUs can be reset, without the driver's own processes.
	FindOpeners(gpus []Info) (pids []int, err error)
	// Reset resets GPUs that no process has opened, and removes their MIG devices. Meanwhile Inventory returns the previous
	// list, and other calls may return ErrResetting. One call at a time is allowed.
	Reset(ctx context.Context, gpus []Info) error
	// RetryFailed resets the back-off of all failed devices, so that the next Inventory tries these devices again.
	RetryFailed()
	// Status returns the cached state. Status makes no call to the vendor's library.
	Status() DriverStatus
	// UnansweredFor returns for how long a call to the driver has had no answer, which may mean that the device is broken.
	// The time keeps growing after the hang has become a fault. UnansweredFor makes no call to the vendor's library.
	UnansweredFor(uuid string) time.Duration
	Close() error
}

// ErrUnresponsive reports that the driver didn't answer in time, or that its
// library crashed.
var ErrUnresponsive = errors.New("GPU driver isn't responding")

// ErrSlow reports that the driver works, but answers so late that the caller shouldn't wait.
var ErrSlow = errors.New("GPU driver is responding slowly")

// ErrStarting reports that the driver is initialising the GPUs. A wrapping error may add advice, but
// no numbers that change with time, because the node reports each new text to the cluster.
var ErrStarting = errors.New("driver is initializing GPUs")

// ErrResetting reports that no GPU of the host can be read at the moment. The other GPUs work, and their runs go on.
var ErrResetting = errors.New("GPU reset in progress on this node")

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

// DriverStatus is the state of a Driver.
type DriverStatus struct {
	LastSuccess  time.Time `json:"last_success,omitzero"`  // last successful call to the driver
	Unresponsive bool      `json:"unresponsive,omitempty"` // the last call wasn't answered
	IsSlow       bool      `json:"slow,omitempty"`         // the driver has answered late recently; see ErrSlow
	Message      string    `json:"message,omitempty"`      // last error, for people
	Restarts     uint64    `json:"restarts,omitempty"`     // of the process that calls the driver
	DriverLoadID string    `json:"driver_load,omitempty"`  // changes when the driver is loaded again; empty: no driver
}
