// Package nvml reads GPUs through NVML, NVIDIA's driver library. It also finds the device nodes and driver files that a
// GPU container needs.
//
// NVML can hang or crash on broken hardware, so Driver loads it only in a child process (ChildMain). See DESIGN.md for
// the process model, timeouts and failure handling.
package nvml

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
)

// Config configures a Driver. A zero duration selects the default.
type Config struct {
	// Command starts a program that calls ChildMain. berthd uses /proc/self/exe, so that the parent and child are
	// the same version during an upgrade.
	Command []string
	// Root is the directory that contains /proc, /sys, /dev and the driver's files. It defaults to "/".
	Root string
	// LibraryPath is the path of the NVML library. It defaults to libnvidia-ml.so.1 on the loader's search path.
	LibraryPath string
	// KnownFile, if set, is where the latest inventory's devices are saved, so that a GPU that doesn't respond
	// after a restart is still known.
	KnownFile string
	// LogPositionFile, if set, is where the position in the kernel log is saved, so that errors aren't counted
	// again after a restart.
	LogPositionFile string
	// Include and Exclude select, by UUID, the devices that runs may use. If Include isn't empty, only its devices
	// are usable. Devices in Exclude never are. A GPU's UUID also covers its partitions (MIG devices).
	Include, Exclude []string
	// Graphics gives containers the files and device nodes for OpenGL and Vulkan.
	Graphics bool

	// CallTimeout is how long a call may take before the driver counts as slow. It defaults to 5 seconds.
	CallTimeout time.Duration
	// HangTimeout is how long a call may take before it counts as hung. It defaults to 30 seconds.
	HangTimeout time.Duration
	// WakeTimeout is how long the driver may take to initialize one GPU. It defaults to 1 minute.
	WakeTimeout time.Duration
	// WatchInterval is the time between checks for lost devices. It defaults to 1 second.
	WatchInterval time.Duration
	// MinBackoff is the delay before a failed child is first restarted. It defaults to 1 second.
	MinBackoff time.Duration
	// MaxBackoff caps the delay before later restarts, and is also the delay before a failed GPU is first probed.
	// It defaults to 1 minute.
	MaxBackoff time.Duration

	Log *slog.Logger // defaults to slog.Default()
}

func (c Config) withDefaults() Config {
	c.Root = cmp.Or(c.Root, "/")
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	c.WakeTimeout = cmp.Or(c.WakeTimeout, time.Minute)
	c.HangTimeout = cmp.Or(c.HangTimeout, 30*time.Second)
	c.WatchInterval = cmp.Or(c.WatchInterval, time.Second)
	c.MinBackoff = cmp.Or(c.MinBackoff, time.Second)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, time.Minute)
	c.Log = cmp.Or(c.Log, slog.Default())
	return c
}

// Driver is the gpu.Driver for NVIDIA GPUs. It's safe for concurrent use.
//
// Driver calls NVML in a child process. If the child hangs or crashes while calling a GPU, that GPU is marked as
// failed, and later children skip it until it passes a probe, which is a test in a separate process. If no kernel
// driver is loaded, Driver reports no devices and doesn't start a child.
type Driver struct {
	cfg Config

	// callSlot and watchSlot each admit one request at a time. Waiting for events blocks in the child, so it has
	// its own slot.
	callSlot, watchSlot chan struct{}
	closed              chan struct{}
	calls               sync.WaitGroup
	kernelLogMu         sync.Mutex // held by the Events call that reads the kernel log

	mu sync.Mutex
	// child is the main child process, or nil if none is running.
	child *child
	// processes holds every child that hasn't exited: the main child, probes, and children that were killed.
	processes map[*child]bool
	starts    uint64        // number of main children started so far
	backoff   time.Duration // latest delay before a restart
	nextStart time.Time     // earliest time at which the next child may start
	status    gpu.DriverStatus
	// listing is closed when the current device listing finishes. It's nil if none is in progress.
	listing chan struct{}
	devices deviceState
	// resetting is set during a GPU reset, and keeps children from starting.
	resetting bool
	failures  driverFailures
	slow      slowness
}

// NewDriver returns a Driver. Its child process starts on first use.
func NewDriver(cfg Config) *Driver {
	cfg = cfg.withDefaults()
	// Create the file now, in case the disk fills up later. On error, logSource warns when it saves a position.
	_ = logPosition(&cfg).Create()

	return &Driver{
		cfg:       cfg,
		callSlot:  make(chan struct{}, 1),
		watchSlot: make(chan struct{}, 1),
		closed:    make(chan struct{}),
		processes: map[*child]bool{},
		slow:      slowness{answers: map[string]*cachedAnswer{}},
		devices:   deviceState{knownDevices: readKnown(&cfg), failed: map[int]*failedGPU{}, seen: map[string]bool{}},
	}
}

// Samples returns the current measurements of all GPUs and MIG devices, with any faults that they indicate.
func (d *Driver) Samples(ctx context.Context) ([]gpu.Sample, error) {
	samples, err := callDriver[gpu.Sample](ctx, d, methodSamples)

	d.mu.Lock()
	defer d.mu.Unlock()

	if err == nil {
		samples = d.devices.filter.Samples(samples) // removes impossible values
	}

	for i := range samples {
		sample := &samples[i]
		if time.Since(sample.At) > maxAnswerAge {
			// A slow driver's samples may be old, and a stale utilization reading must not make a run look idle.
			delete(sample.Values, gpu.Utilization)
		}
		faults.JudgeSample(sample, d.devices.latest.Inventory.GPUIndex(sample.UUID))
	}
	return samples, err
}

// Processes lists compute and graphics processes. A process on a MIG device isn't
// listed for its GPU.
func (d *Driver) Processes(ctx context.Context) ([]gpu.Process, error) {
	processes, err := callDriver[gpu.Process](ctx, d, methodProcesses)

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.devices.filter.Processes(processes), err
}

// UsedMemory returns the memory in use on all GPUs and MIG devices. It omits GPUs that share their memory with
// the host, such as the GH200.
func (d *Driver) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) {
	uses, err := callDriver[gpu.MemoryUse](ctx, d, methodMemory)

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.devices.filter.UsedMemory(uses), err
}

// callDriver calls a method that takes no arguments and returns a list. It returns nothing if no driver is loaded.
func callDriver[T any](ctx context.Context, d *Driver, method string) ([]T, error) {
	if !Detect(d.cfg.Root).Loaded {
		return nil, ctx.Err()
	}

	var reply []T
	var err error
	if wait, slow := d.answerWait(); slow {
		err = d.callSlowDriver(ctx, method, wait, &reply)
	} else {
		err = d.call(ctx, d.callSlot, method, nil, &reply)
	}
	return reply, err
}

// Status returns the outcome of the last call.
func (d *Driver) Status() gpu.DriverStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	status := d.status
	status.DriverLoadID = driverLoadID(d.cfg.Root)
	status.IsSlow = d.isSlow()
	return status
}

// closeGrace is how long Close waits for the killed processes to exit.
const closeGrace = 2 * time.Second

// Close kills all child processes. Calls that are in progress return an error.
func (d *Driver) Close() error {
	d.mu.Lock()
	if !d.isClosed() {
		close(d.closed)
	}
	processes := slices.Collect(maps.Keys(d.processes))
	d.mu.Unlock()

	for _, c := range processes {
		c.kill(errClosed)
	}
	d.calls.Wait()

	deadline := time.After(closeGrace)
	for _, c := range processes {
		select {
		case <-c.exited:
		case <-deadline:
			d.cfg.Log.Warn("failed to kill NVML helper; leaving it running", "pid", c.pid())
			return nil
		}
	}
	return nil
}

func (d *Driver) isClosed() bool {
	select {
	case <-d.closed:
		return true
	default:
		return false
	}
}

var errClosed = errors.New("GPU driver connection is closed")
