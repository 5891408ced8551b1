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

// Config configures a Driver. Durations of 0 mean their default.
type Config struct {
	// Command starts a program that calls ChildMain. berthd uses /proc/self/exe, so
	// that parent and child have the same version during an upgrade.
	Command []string
	// Root is the directory with /proc, /sys, /dev and the driver's files. Default: "/".
	Root string
	// LibraryPath is the file of NVML. Default: libnvidia-ml.so.1 in the loader's
	// path.
	LibraryPath string
	// KnownFile is the path of a file with the devices of the latest inventory, so that
	// a GPU that doesn't answer after a restart is still known. Empty: no file.
	KnownFile string
	// LogPositionFile is the path of a file with the position in the kernel's log, so that no error counts again after a
	// restart. Empty: no file.
	LogPositionFile string
	// Include has the UUIDs of the only usable devices; empty: all. Exclude has the
	// UUIDs of unusable devices. The UUID of a GPU includes its MIG devices.
	Include, Exclude []string
	// Graphics gives containers the files and device nodes for OpenGL and Vulkan.
	Graphics bool

	CallTimeout   time.Duration // after which the driver counts as slow; default 5 s
	HangTimeout   time.Duration // after which a call counts as hanging; default 30 s
	WakeTimeout   time.Duration // for the initialisation of one GPU by the driver; default 1 min
	WatchInterval time.Duration // between checks for lost devices; default 1 s
	MinBackoff    time.Duration // before the first restart of a child; default 1 s
	MaxBackoff    time.Duration // before later restarts, and before the first probe of a failed GPU; default 1 min

	Log *slog.Logger // default slog.Default()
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

// Driver is the gpu.Driver of NVIDIA. Driver calls NVML in a child
// process. If the child hangs or crashes in a call to a GPU, this GPU has failed: the
// next child doesn't call the GPU, until a probe in a process of its own succeeds. On
// a host without a driver Driver returns no devices and starts no child until a
// driver is loaded. Driver is safe for concurrent use.
type Driver struct {
	cfg Config
	// A slot allows one request at a time. Waiting for events blocks in the child,
	// so it has its own slot.
	callSlot, watchSlot chan struct{}
	closed              chan struct{}
	calls               sync.WaitGroup
	kernelLogMu         sync.Mutex // held by the call of Events that reads the kernel's log

	mu        sync.Mutex
	child     *child          // nil: not running
	processes map[*child]bool // the running child, the children of probes, and ended children that haven't exited
	starts    uint64          // number of children so far, without probes
	backoff   time.Duration   // latest delay before a restart
	nextStart time.Time       // end of the back-off
	status    gpu.DriverStatus
	listing   chan struct{} // closed at the end of the current inventory; nil: none is running
	devices   deviceState
	// resetting keeps children from starting.
	resetting bool
	failures  driverFailures
	slow      slowness
}

// NewDriver returns a Driver. The first call starts its child.
func NewDriver(cfg Config) *Driver {
	cfg = cfg.withDefaults()
	_ = logPosition(&cfg).Create() // logSource reports a file that can't be written
	return &Driver{
		cfg:       cfg,
		callSlot:  make(chan struct{}, 1),
		watchSlot: make(chan struct{}, 1),
		closed:    make(chan struct{}),
		processes: map[*child]bool{},
		slow:      slowness{answers: map[string]*lateAnswer{}},
		devices:   deviceState{knownDevices: readKnown(&cfg), failed: map[int]*failedGPU{}, seen: map[string]bool{}},
	}
}

// Samples returns the samples of all GPUs and MIG devices.
func (d *Driver) Samples(ctx context.Context) ([]gpu.Sample, error) {
	samples, err := callDriver[gpu.Sample](ctx, d, methodSamples)
	d.mu.Lock()
	defer d.mu.Unlock()

	if err == nil {
		samples = d.devices.filter.Samples(samples)
	}

	for i := range samples {
		r := &samples[i]
		if time.Since(r.At) > maxAnswerAge { // an old utilization must not make a run idle
			delete(r.Values, gpu.Utilization)
		}
		faults.JudgeSample(r, d.devices.latest.Inventory.GPUIndex(r.UUID))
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

// UsedMemory returns the memory in use on all GPUs and MIG devices. It leaves out GPUs whose memory the host's kernel
// uses too, such as GH200.
func (d *Driver) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) {
	uses, err := callDriver[gpu.MemoryUse](ctx, d, methodMemory)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.devices.filter.UsedMemory(uses), err
}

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
	status.DriverLoadID, status.IsSlow = driverLoadID(d.cfg.Root), d.isSlow()
	return status
}

// closeGrace is how long Close waits for the exit of the killed processes.
const closeGrace = 2 * time.Second

// Close kills the child. Calls in progress return an error.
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
