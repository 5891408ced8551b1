// Package agent runs one node's assignments. It starts, monitors, stops and adopts containers, and reports their state
// to the cluster. A run is one execution of a container, and its assignment is everything the cluster tells the node
// about it.
//
// The agent is level-triggered. The pure function step compares an assignment with its container and returns the next
// action, which the run's runner goroutine executes. See DESIGN.md for the loops, locks and files.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	goruntime "runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/agent/caches"
	"berth/agent/checkpoint"
	"berth/agent/code"
	"berth/agent/containerspec"
	"berth/agent/devices"
	"berth/agent/disktransfer"
	"berth/agent/filecontainer"
	"berth/agent/gc"
	"berth/agent/hostcheck"
	"berth/agent/images"
	"berth/agent/locks"
	"berth/agent/reports"
	"berth/agent/results"
	"berth/agent/runio"
	"berth/agent/samples"
	"berth/agent/uploads"
	"berth/backupstore"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
)

// ClusterClient is the agent's connection to the servers: the local state on a server, the node protocol on a node
// without the Raft log. Calls may block until their context ends. After an error the agent calls again.
type ClusterClient interface {
	// Assignments blocks until the cluster has assignments newer than after, and returns the changes since then or a
	// snapshot. The zero epoch returns a snapshot at once. An epoch is a position in the Raft log, with the number of
	// restores of the cluster.
	Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error)
	// Report sends a batch of reports; a nil error means that the cluster has
	// recorded the batch. The cluster skips outdated parts without an error. After
	// an error the agent sends the whole batch again.
	Report(ctx context.Context, report model.Report) error
	// GoAhead asks the leader, after it has verified its leadership, whether a run may start. The answer (the go-ahead)
	// is valid for model.GoAheadWindow. sent is the time at which the agent sent the request.
	GoAhead(ctx context.Context, run string, sent model.BootTimestamp) (model.GoAheadAnswer, error)
	// Heartbeat reports that the node is alive, with the lifetimes of its runs. A
	// failed heartbeat isn't repeated, because the next heartbeat is newer.
	Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error
	// ReadUpload returns the bytes of the run's upload from an offset on, at most
	// model.MaxUploadChunk. An empty result is the end of the upload.
	ReadUpload(ctx context.Context, run string, offset int64) ([]byte, error)
	// ReadInputs writes the inputs of a run to w as a tar archive. After an error, the archive is incomplete even if it has
	// an end. With CodeDenied or CodeInvalid, another call would fail too.
	ReadInputs(ctx context.Context, run string, w io.Writer) error
	// ReadBlob returns a part of a blob of an image that this node needs. The part is empty if another node will
	// have the next bytes later. The error is CodeNotFound if no other node can send the blob.
	ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error)
}

// Intervals, timeouts and limits of the agent.
const (
	reconcileInterval  = 10 * time.Second // between lists of the runtime's containers
	defaultMaxLogBytes = 4 << 30
	hardwareInterval   = 30 * time.Second // between reads of devices and images
	killTimeout        = 10 * time.Second // a cgroup that still has processes after this time is reported as stuck
	actionTimeout      = 30 * time.Second // of a runtime call, except Import, Wait, Inspect, Signal and Kill
	inspectTimeout     = 5 * time.Second  // of Inspect and of SIGTERM: short, because SIGKILL may have to follow
	startTimeout       = 5 * time.Minute  // limits the retries of a start while registry, disk or network fail
	prepareTimeout     = 10 * time.Minute // of a volume that is created, checked or resized
	noSpaceDelay       = 30 * time.Second // between tries on a full disk; long, because each try may refill the disk
	maxCreateAttempts  = 3                // after so many unknown errors the run fails
	readyTimeout       = 5 * time.Second  // for how long requests wait for an agent that has just started
)

// ClusterLabel is the container label with the id of the cluster.
const ClusterLabel = containerspec.LabelCluster

// Agent runs the containers of one host. Call Run once; all other methods are safe
// for concurrent use.
type Agent struct {
	clusterVersion atomic.Uint64 // 0: not known yet

	*runio.Server   // Exec, Dial and Logs
	*images.Service // pulls and removes images for the cluster

	// Set by New. Each part has its own lock.
	cfg        Config
	checkpoint *checkpoint.File
	reports    *reports.Queue
	locks      *locks.Table
	caches     *caches.Store
	collector  *gc.Collector
	devices    *devices.Manager
	images     *images.Store
	files      *filecontainer.Server
	transfers  *disktransfer.Service
	backups    *backupstore.Dir
	uploads    *uploads.Store
	code       *code.Store
	results    *results.Store
	packs      *results.Packs
	samples    *samples.Store // of runs and GPUs
	meter      *samples.Meter
	idleRuns   atomic.Pointer[map[string]*model.IdleSample] // by run; nil: not measured yet
	disk       *hostcheck.Disk
	shares     *hostcheck.Shares
	startTest  *hostcheck.StartTest
	turns      startTurns

	group           *errgroup.Group // all goroutines of the current call of run
	hostCheckNow    chan struct{}   // wakes monitorHost
	hardwareChanged atomic.Bool     // monitorHost must read the devices at once
	offline         atomic.Bool     // heartbeats have been failing for offlineAfter
	heartbeatNow    chan struct{}   // wakes sendHeartbeats

	reportedFacts       atomic.Pointer[model.NodeFacts] // nil before the first report
	hubCaches           atomic.Pointer[[]string]        // see Config.HubCaches
	refusesMemberImages atomic.Bool                     // this host stores no images that members of workspaces have imported

	mu               sync.Mutex               // guards all fields below, and the fields of the runners that say so
	view             clusterView              // the latest assignments and orders
	containersListed bool                     // since the agent's start or the cluster's last restore
	containers       map[string]runtime.State // as the runtime listed them last
	runners          map[string]*runner       // by run or container
	synced           chan struct{}            // closed once every assignment and every container has a runner
	orphans          map[string]model.Orphan  // containers without an assignment, left running for an operator
	stats            Stats
}

// New creates an Agent. New returns an error when the files in cfg.Dir can't be read.
func New(cfg Config) (*Agent, error) {
	cfg.setDefaults()
	if err := os.MkdirAll(filepath.Join(cfg.Dir, "logs"), 0o700); err != nil {
		return nil, fmt.Errorf("agent: create log directory: %w", err)
	}

	file, err := checkpoint.Open(filepath.Join(cfg.Dir, "agent.json"))
	if err != nil {
		return nil, err
	}

	if cfg.Publish.Replace != nil {
		file.MovePorts(cfg.Publish.Replace)
	}

	store, err := uploads.Open(filepath.Join(cfg.Dir, "uploads"))
	if err != nil {
		return nil, err
	}

	a := &Agent{
		uploads:      store,
		backups:      cmp.Or(cfg.Backups, backupstore.NewDir(BackupsDir(cfg.Dir))),
		cfg:          cfg,
		checkpoint:   file,
		locks:        locks.New(),
		reports:      reports.New(),
		startTest:    hostcheck.NewStartTest(cfg.Networks, cfg.Volumes),
		samples:      samples.New(),
		hostCheckNow: make(chan struct{}, 1),
		heartbeatNow: make(chan struct{}, 1),
		synced:       make(chan struct{}),
		turns:        startTurns{maxStarts: max(2, goruntime.NumCPU())},
		view:         clusterView{assignments: map[string]*model.Assignment{}},
		containers:   map[string]runtime.State{},
		runners:      map[string]*runner{},
		orphans:      map[string]model.Orphan{},
	}

	if a.code, err = code.New(code.Config{Dir: filepath.Join(cfg.Dir, "code"), IsLocked: a.mayUseDisk, Log: cfg.Log}); err != nil {
		return nil, err
	}

	a.refusesMemberImages.Store(cfg.Facts.RefusesMemberImages)
	a.hubCaches.Store(&cfg.HubCaches)
	a.addParts()
	return a, nil
}

// addParts creates the parts that need callbacks into the agent, and so need a to exist first.
func (a *Agent) addParts() {
	cfg := &a.cfg
	a.caches = a.newCaches()
	a.packs = results.NewPacks(filepath.Join(cfg.Dir, "volumes", "results"), cfg.Volumes)
	cfg.Volumes = a.caches.YieldTo(a.packs)
	a.transfers = a.newTransfers()
	cfg.Volumes = a.transfers.GuardedVolumes()
	a.images = images.New(images.Config{
		Node:        cfg.Facts.Name,
		Runtime:     cfg.Runtime,
		Peers:       cfg.Cluster,
		Reports:     a.reports,
		Unavailable: a.runtimeUnavailable,
		Pulled:      func() { a.collector.DiscardLayers() },
	})

	a.results = results.New(a.LogPath)
	a.Service = images.NewService(a.images)
	a.collector, a.files = a.newCollector(), a.newFileContainers()
	a.devices = devices.New(cfg.Devices, devices.Host{
		Name:       cfg.Facts.Name,
		BootID:     cfg.BootID,
		OnFault:    cfg.Facts.OnFault,
		Boottime:   cfg.Boottime,
		Log:        cfg.Log,
		Runtime:    cfg.Runtime,
		Runs:       hostRuns{a},
		Checkpoint: a.checkpoint,
		Reports:    a.reports,
		Samples:    a.samples,
		CheckNow:   a.checkHardwareNow,
	})

	a.shares = hostcheck.NewShares(cfg.Shares, cfg.Runtime, a.reports, cfg.Log)
	a.disk = hostcheck.NewDisk(hostcheck.DiskConfig{
		Space:   cfg.DiskSpace,
		Freeze:  cfg.Runtime.Freeze,
		Running: a.runningContainers,
		Log:     cfg.Log,
		Changed: func() { retry.Notify(a.hostCheckNow) },
		Full:    func() { a.files.CloseAll(errHostDiskFull) },
	})

	a.meter = samples.NewMeter(a.samples, samples.Config{
		GPU:                 cfg.Devices.GPU,
		Usage:               cfg.Runtime.Usage,
		Holders:             a.checkpoint.DeviceHolders,
		Running:             a.running,
		Log:                 cfg.Log,
		IsUsedByDesktopOnly: a.devices.IsUsedByDesktopOnly,
		LogPath:             a.LogPath,
	})

	a.Server = runio.New(runio.Config{
		Node:        cfg.Facts.Name,
		Runs:        hostRuns{a},
		Runtime:     cfg.Runtime,
		Networks:    cfg.Networks,
		LogPath:     a.LogPath,
		Unavailable: a.runtimeUnavailable,
	})
}

var _ model.NodeService = (*Agent)(nil)

// Run runs the agent until ctx ends and then returns nil; containers keep running.
// Run returns an error only when the checkpoint (the file agent.json) can't be written, because the agent
// could then give a device to two runs, or when this berthd is too old for the cluster.
//
// After the cluster was restored or recovered, the agent starts again as after a
// restart of the daemon: the cluster may have lost reports, and the new assignments
// decide which containers the agent takes over, and which it leaves running for an operator to decide.
func (a *Agent) Run(ctx context.Context) error {
	for {
		err := a.run(ctx)
		if !errors.Is(err, errRestart) {
			return err
		}
		a.cfg.Log.Warn(err.Error())
		a.reset()
	}
}

func (a *Agent) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	a.group = group
	a.reportEarlierBoots()
	a.shares.Announce()
	group.Go(func() error { return a.watchAssignments(ctx) })
	for _, loop := range []func(context.Context){
		a.monitorHost, a.sendHeartbeats, a.sendReports, a.measure,
		a.collector.Run, a.caches.Run, a.code.Run, a.images.Run, a.files.Run, a.devices.Run, a.shares.Run, a.disk.Run, a.transfers.Run,
	} {
		group.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return group.Wait()
}

// LogPath returns the path of the file with the output of a run.
func (a *Agent) LogPath(run string) string {
	return filepath.Join(a.cfg.Dir, "logs", filepath.Base(run)+".log")
}

// IsDeviceHeld reports whether a run of this host holds the device.
func (a *Agent) IsDeviceHeld(device string) bool { return a.checkpoint.IsDeviceHeld(device) }

// CheckGPUHealth implements model.NodeService.
func (a *Agent) CheckGPUHealth(ctx context.Context, request model.HealthCheckRequest) ([]model.DeviceHealthCheck, error) {
	return a.devices.HealthCheck(ctx, request)
}

func (a *Agent) runtimeUnavailable(err error) error {
	return model.Errorf(model.CodeUnavailable, "container runtime on node %s isn't responding: %v", a.cfg.Facts.Name, err).
		Advise("Try again when `berth admin node ls` shows the node as ready")
}

// stamp returns the current time of the boot clock.
func (a *Agent) stamp() model.BootTimestamp {
	return model.BootTimestamp{BootID: a.cfg.BootID, BoottimeMS: a.cfg.Boottime().Milliseconds()}
}

func (a *Agent) warn(message string, err error, args ...any) {
	retry.Warn(a.cfg.Log, message, err, args...)
}
