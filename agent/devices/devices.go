// Package devices manages a node's GPUs and MIG devices. It lists them, monitors and tests their health, and checks
// for foreign use before and after each run.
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

// Config has the driver of the GPUs, and the settings of the host. GPU is required.
type Config struct {
	GPU           gpu.Driver
	HealthChecker HealthChecker // tests GPUs; nil: GPUs can't be tested
	// TestsAutomatically requires a test of a device before its next run: after a boot or a load of the driver, after a
	// fault, and after a run has failed there soon after its start.
	TestsAutomatically bool
	// Tolerate has the names of processes that may use GPUs beside runs, in addition to desktops.
	Tolerate []string
	// CgroupParent is the cgroup of all containers. Their processes are never tolerated, even if their run is forgotten.
	CgroupParent string
	// Systemd stops services and reboots the host for repairs. The default calls systemctl.
	Systemd Systemd
	// ProcessOf returns a process of this host, and false if there is none. The default reads /proc.
	ProcessOf func(pid int) (Process, bool)
}

// Host has the parts of the agent that a Manager uses. All fields are required.
type Host struct {
	Name       string // of the node, for messages
	BootID     string
	OnFault    model.FaultPolicy
	Boottime   func() time.Duration // reads CLOCK_BOOTTIME
	Log        *slog.Logger
	Runtime    Runtime
	Runs       Runs
	Checkpoint *checkpoint.File
	Reports    *reports.Queue
	Samples    *samples.Store
	CheckNow   func() // makes the agent call Update without a delay
}

// Runtime creates the containers that use the devices.
type Runtime interface {
	SetDevices(ctx context.Context, devices []gpu.ContainerDevice) error
	Usage(ctx context.Context, id string) (runtime.Usage, error)
}

// Runs has the current state of the runs of this host.
type Runs interface {
	// WaitUntilSynced waits until an agent that has just started knows its runs.
	WaitUntilSynced(ctx context.Context) error
	// OwnsCgroup reports whether a cgroup belongs to the container of a run.
	OwnsCgroup(cgroup string) bool
	// PlacedOn returns a run that the cluster has placed on a device, or "".
	PlacedOn(device string) string
	// WithGPUs returns the runs that have GPUs, also ended runs whose GPUs aren't released yet.
	WithGPUs() []*model.Assignment
	// CountOveruse takes the result of measuring a run's GPU memory (nil: within its limits), and returns the run's total
	// time over a limit.
	CountOveruse(run string, warning *model.Warning) (totalMS int64)
	// TakeProgramError returns the assignment of a run if a GPU error that a program has caused should be reported for
	// the run now. The result is nil if such an error was reported recently, or if the run is being stopped: the driver
	// reports the end of a stopped program as an error too.
	TakeProgramError(run string) *model.Assignment
}

// Manager manages the devices of one host. All methods are safe for concurrent use, except Update and Reset.
type Manager struct {
	cfg    Config
	host   Host
	tester tester
	judge  judge

	expected expectedState
	events   eventState
	repairer repairer

	inventory           atomic.Pointer[gpu.Inventory] // the latest; nil: the driver hasn't answered yet
	tolerated           atomic.Pointer[[]string]      // the current value of Config.Tolerate
	configured          atomic.Bool                   // the runtime knows the devices
	recoveryReadPlanned atomic.Bool                   // see readRecoveryAction

	reported *gpu.Inventory // the last reported inventory, used by Update only; nil: not reported yet

	idleMu     sync.Mutex
	idleMemory map[string]int64 // MiB in use at the latest check of each idle device; guarded by idleMu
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
	m.judge = judge{slot: make(chan struct{}, 1), gpus: map[string]judgedGPU{}}
	m.repairer = repairer{m: m, changed: make(chan struct{}, 1)}
	return m
}

// Run watches, tests and repairs the devices until ctx ends.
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

// ClearFaults executes the cluster's orders to clear the faults of devices. cleared has, by device, the log position of
// the latest `berth admin device clear`.
func (m *Manager) ClearFaults(cleared map[string]gpu.Epoch) {
	hasNewOrder := false
	for device, at := range cleared {
		before := m.host.Checkpoint.Health(device)
		isNew := false
		m.updateHealth(device, func(h *checkpoint.DeviceHealth) { isNew = h.Clear(at) })
		if isNew {
			hasNewOrder = true
			m.acceptFailedCopies(device, before)
		}
	}

	if hasNewOrder { // the operator may have repaired a GPU, so query the failed GPUs again
		m.cfg.GPU.RetryFailed()
		m.host.CheckNow()
	}
}

// SetTestOrders stores the cluster's latest orders to test devices, by device.
func (m *Manager) SetTestOrders(orders map[string]gpu.TestOrder) { m.tester.setOrders(orders) }

// IsConfigured reports whether the runtime knows the devices of this host.
func (m *Manager) IsConfigured() bool { return m.configured.Load() }

func (m *Manager) warn(message string, err error, args ...any) {
	retry.Warn(m.host.Log, message, err, args...)
}
