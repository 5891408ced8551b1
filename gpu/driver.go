package gpu

import (
	"context"
	"errors"
	"time"
)

// Driver provides access to this host's GPUs. There is one implementation per GPU vendor, and DESIGN.md describes
// what each must provide. In these comments, lowercase "driver" means the vendor's software that's installed on the
// host. All methods are safe for concurrent use.
type Driver interface {
	// Inventory lists all devices. Unresponsive devices are reported in Inventory.Faults. If the host has no
	// driver, the result has Source "none" and a Message, and the error is nil. Inventory returns ErrStarting
	// until the driver has initialized the GPUs.
	Inventory(ctx context.Context) (Inventory, error)

	// Samples returns a current sample for each device, skipping devices that can't be read.
	Samples(ctx context.Context) ([]Sample, error)

	// Processes lists all processes that use a device, including those outside of berth.
	Processes(ctx context.Context) ([]Process, error)

	// UsedMemory returns the memory in use on each device, and is much faster than Samples. It skips devices
	// that can't be read or that share their memory with the host.
	UsedMemory(ctx context.Context) ([]MemoryUse, error)

	// Events calls handle for each device event, one at a time, until ctx is done. The first events may have
	// occurred before the call, and events may be lost while the driver restarts.
	Events(ctx context.Context, handle func(Event)) error

	// ContainerDevice returns what a container needs in order to use a device from the latest inventory.
	ContainerDevice(info Info) ContainerDevice

	// FindOpeners returns the processes that have the GPUs open, and so must exit before the GPUs can be reset.
	// It leaves out the Driver's own processes.
	FindOpeners(gpus []Info) (pids []int, err error)

	// Reset resets the GPUs and removes their MIG devices. No process may have them open. During the reset,
	// Inventory returns the previous list and other methods may return ErrResetting. Only one Reset may run at
	// a time.
	Reset(ctx context.Context, gpus []Info) error

	// RetryFailed resets the backoff of all failed devices, so that the next Inventory call tries them again.
	RetryFailed()

	// Status returns the cached driver status without calling the vendor's library.
	Status() DriverStatus

	// UnansweredFor returns how long a driver call for the device has been waiting for a response. A long wait may
	// mean that the device is broken. The duration keeps growing after the hang has been reported as a fault.
	// UnansweredFor doesn't call the vendor's library.
	UnansweredFor(uuid string) time.Duration

	Close() error
}

// ErrUnresponsive reports that the driver didn't respond in time, or that its library crashed.
var ErrUnresponsive = errors.New("GPU driver isn't responding")

// ErrSlow reports that the driver works, but is responding so slowly that the caller shouldn't wait.
var ErrSlow = errors.New("GPU driver is responding slowly")

// ErrStarting reports that the driver is still initializing the GPUs. An error that wraps it may add advice, but no
// numbers that change over time, because the node reports every new message to the cluster.
var ErrStarting = errors.New("driver is initializing GPUs")

// ErrResetting reports that none of the host's GPUs can be read right now because a reset is in progress.
// The GPUs that aren't being reset still work, and their runs continue.
var ErrResetting = errors.New("GPU reset in progress on this node")

// DriverLibDir is where the GPU driver's libraries are mounted in containers. The image's loader cache doesn't list
// them, so if a ContainerDevice has a file under this directory, the directory goes first in every process's
// LD_LIBRARY_PATH.
const DriverLibDir = "/.berth/driver"

// ContainerDevice describes what a container needs in order to use one device, like a device entry in a Container
// Device Interface (CDI) spec. It grants no access to other devices.
type ContainerDevice struct {
	Name  string // the device's UUID
	Nodes []DeviceNode
	Files []DriverFile
	Env   map[string]string // environment variables
}

// DeviceNode is a character device in a container.
type DeviceNode struct {
	Path         string // path inside the container
	Major, Minor int64
}

// DriverFile is a driver file that is mounted read-only in containers.
type DriverFile struct {
	Source, Target string // absolute paths on the host and in the container
}

// DriverStatus is the state of a Driver.
type DriverStatus struct {
	// LastSuccess is when a driver call last succeeded.
	LastSuccess time.Time `json:"last_success,omitzero"`
	// Unresponsive reports that the last call got no response.
	Unresponsive bool `json:"unresponsive,omitempty"`
	// IsSlow reports that the driver has recently been slow to respond, so calls may return ErrSlow.
	IsSlow bool `json:"slow,omitempty"`
	// Message is the last error, in human-readable form.
	Message string `json:"message,omitempty"`
	// Restarts counts the restarts of the process that calls the driver.
	Restarts uint64 `json:"restarts,omitempty"`
	// DriverLoadID changes whenever the driver is reloaded. It's empty if no driver is loaded.
	DriverLoadID string `json:"driver_load,omitempty"`
}
