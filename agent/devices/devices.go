// Package devices manages a node's GPUs and MIG devices (slices of a GPU). It lists them, monitors and tests their
// health, and checks before and after each run that no process outside of berth is using them.
//
// A run is one execution of a workload's container. A fault is a problem that keeps runs off a device, and a notice is
// one that only informs operators.
package devices

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/reports"
	"berth/agent/samples"
	"berth/agent/systemd"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Config holds the GPU driver and the node's GPU settings. Only GPU is required.
type Config struct {
	GPU gpu.Driver
	// HealthChecker tests GPUs. If it's nil, they can't be tested.
	HealthChecker HealthChecker
	// TestsAutomatically makes a device pass a test before its next run after a reboot, a driver reload, a fault, or a
	// run that failed soon after starting.
	TestsAutomatically bool
	// Tolerate names the processes, besides desktops, that may use GPUs alongside runs.
	Tolerate []string
	// CgroupParent is the parent cgroup of all containers. Processes under it are never tolerated, even if the agent
	// has forgotten their run.
	CgroupParent string
	// Systemd stops services and reboots the host for repairs. The default calls systemctl.
	Systemd Systemd
	// ProcessOf looks up a process on the host, and reports whether it exists. The default reads /proc.
	ProcessOf func(pid int) (Process, bool)
}

// Host holds the parts of the agent that a Manager depends on. All fields are required.
type Host struct {
	Name       string // the node's name, for messages
	BootID     string
	OnFault    model.FaultPolicy    // whether the node lets runs use faulty GPUs
	Boottime   func() time.Duration // reads CLOCK_BOOTTIME
	Log        *slog.Logger
	Runtime    Runtime
	Runs       Runs
	Checkpoint *checkpoint.File
	Reports    *reports.Queue
	Samples    *samples.Store
	CheckNow   func() // makes the agent call Update right away
}

// Runtime creates the containers that use the devices.
type Runtime interface {
	SetDevices(ctx context.Context, devices []gpu.ContainerDevice) error
	Usage(ctx context.Context, id string) (runtime.Usage, error)
}

// Runs gives access to the current state of the node's runs.
type Runs interface {
	// WaitUntilSynced waits until an agent that has just started knows its runs.
	WaitUntilSynced(ctx context.Context) error
	// OwnsCgroup reports whether a cgroup belongs to the container of a run.
	OwnsCgroup(cgroup string) bool
	// PlacedOn returns a run that the cluster has placed on a device, or "".
	PlacedOn(device string) string
	// WithGPUs returns the runs that have GPUs, including finished runs that haven't released theirs yet.
	WithGPUs() []*model.Assignment
	// CountOveruse records a measurement of a run's GPU memory, and returns the total time that the run has spent over
	// a limit. warning is nil if the run is within its limits.
	CountOveruse(run string, warning *model.Warning) (totalMS int64)
	// TakeProgramError is called when user code has caused a GPU error, and returns the run's assignment if the error
	// should be reported. It returns nil if another error was reported recently, or if the run is being stopped, since
	// the driver reports a stopped process as an error too.
	TakeProgramError(run string) *model.Assignment
}

// Manager manages one node's devices. All methods except Update and Reset are safe for concurrent use.
type Manager struct {
	cfg    Config
	host   Host
	tester tester // runs berth's GPU test
	judge  judge  // turns periodic samples into faults and notices

	expected expectedState // detects lowered settings and NVLinks that are down
	events   eventState    // remembers errors that the driver reports only once
	repairer repairer      // resets GPUs and reboots the host

	// inventory is the driver's latest list of devices, or nil if it hasn't answered yet.
	inventory atomic.Pointer[gpu.Inventory]
	// tolerated is the current value of Config.Tolerate, which SetTolerated can change.
	tolerated atomic.Pointer[[]string]
	// configured is set once the container runtime knows about the devices.
	configured atomic.Bool
	// recoveryReadPlanned is set while readRecoveryAction has a delayed read pending.
	recoveryReadPlanned atomic.Bool

	// reported is the inventory that Update last sent to the cluster, or nil if it hasn't sent one yet.
	reported *gpu.Inventory

	idleMu sync.Mutex
	// idleMemory is each idle device's memory usage in MiB at the last check. It's guarded by idleMu.
	idleMemory map[string]int64
}

// New returns a Manager.
func New(cfg Config, host Host) *Manager {
	if cfg.ProcessOf == nil {
		cfg.ProcessOf = readProcess
	}
	if cfg.Systemd == nil {
		cfg.Systemd = systemd.Systemctl{}
	}

	m := &Manager{cfg: cfg, host: host, idleMemory: map[string]int64{}}
	m.SetTolerated(cfg.Tolerate)
	m.tester = tester{
		m:             m,
		busy:          make(chan struct{}, 1),
		wake:          make(chan struct{}, 1),
		endedRuns:     map[string]string{},
		retests:       map[string]backoff{},
		cooldownUntil: map[failureKind]time.Duration{},
	}
	m.events.init(host.Checkpoint)
	m.judge = judge{sampling: make(chan struct{}, 1), gpus: map[string]judgedGPU{}}
	m.repairer = repairer{m: m, changed: make(chan struct{}, 1)}
	return m
}

// Run monitors, tests and repairs the devices until ctx is done.
func (m *Manager) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { m.watchEvents(ctx) })
	loops.Go(func() { m.tester.run(ctx) })
	loops.Go(func() { m.repairer.run(ctx) })
	loops.Wait()
}

// Reset forgets the cluster's repair orders, and makes the next Update report the devices again. Run and Update
// must have returned.
func (m *Manager) Reset() {
	m.reported = nil
	m.SetRepairOrders(nil)
}

// ClearFaults applies operators' `berth admin device clear` commands. cleared holds the log position of the latest one
// for each device. Commands that have already been applied are ignored.
func (m *Manager) ClearFaults(cleared map[string]gpu.Epoch) {
	hasNewCommand := false
	for device, at := range cleared {
		before := m.host.Checkpoint.Health(device)
		isNew := false
		m.updateHealth(device, func(h *checkpoint.DeviceHealth) { isNew = h.Clear(at) })
		if isNew {
			hasNewCommand = true
			m.acceptFailedCopies(device, before) // the command also covers failed copies to and from other GPUs
		}
	}

	// The operator may have repaired a GPU, so query the failed ones again.
	if hasNewCommand {
		m.cfg.GPU.RetryFailed()
		m.host.CheckNow()
	}
}

// SetTestOrders stores the cluster's latest requests to test devices, keyed by UUID.
func (m *Manager) SetTestOrders(orders map[string]gpu.TestOrder) { m.tester.setOrders(orders) }

// IsConfigured reports whether the container runtime knows about the node's devices.
func (m *Manager) IsConfigured() bool { return m.configured.Load() }

func (m *Manager) warn(message string, err error, args ...any) {
	retry.Warn(m.host.Log, message, err, args...)
}
