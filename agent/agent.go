// Package agent runs one node's assignments. It starts, monitors, stops and adopts containers, and reports their state
// to the cluster. A run is one execution of a container, and its assignment is everything the cluster tells the node
// about it.
//
// The agent acts on the current state, not on events. The pure function step compares an assignment with its container
// and returns the next action, which the run's runner goroutine executes. To adopt a container is to take over one
// that an earlier berthd started. The checkpoint is the file agent.json, which holds the state that must survive a
// restart. See DESIGN.md for the loops, locks and files.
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
	"golang.org/x/sync/singleflight"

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
	"berth/agent/nodeenv"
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

// ClusterClient is the agent's connection to the servers. On a server it uses the local state, and on a worker it
// speaks the node protocol. Calls may block until their context is done. The agent retries after an error.
type ClusterClient interface {
	// Assignments blocks until the cluster has assignments newer than after, and returns either the changes since then
	// or a snapshot. If after is zero, it returns a snapshot immediately. The type of after, an epoch, is a position in
	// the Raft log together with the number of times the cluster has been restored.
	Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error)

	// Report sends a batch of reports, and returns nil once the cluster has recorded it. The cluster silently skips
	// outdated parts. After an error, the agent resends the whole batch.
	Report(ctx context.Context, report model.Report) error

	// GoAhead asks the leader whether a run may start. The leader verifies its leadership before it answers. The
	// answer is valid for model.GoAheadWindow, and sent is the time at which the agent sent the request.
	GoAhead(ctx context.Context, run string, sent model.BootTimestamp) (model.GoAheadAnswer, error)

	// Heartbeat tells the cluster that the node is alive, and how long each run has been running. A failed heartbeat
	// isn't retried, because the next one supersedes it.
	Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error

	// ReadUpload returns up to model.MaxUploadChunk bytes of the archive that the user uploaded for the run, starting
	// at offset. It returns no bytes at the end of the archive.
	ReadUpload(ctx context.Context, run string, offset int64) ([]byte, error)

	// ReadUploadChanges writes the same archive to w, with references in place of the known chunks (see
	// chunked.Reduce). Unlike ReadUpload, it can't continue on another server.
	ReadUploadChanges(ctx context.Context, run string, known []string, w io.Writer) error

	// ReadInputs writes a run's inputs, the results of the jobs it depends on, to w as a tar archive. After an error,
	// the archive is incomplete even if it looks properly terminated. Errors with CodeDenied or CodeInvalid are
	// permanent.
	ReadInputs(ctx context.Context, run string, w io.Writer) error

	// ReadBlob fetches part of an image blob from another node. The part is empty if the next bytes aren't available
	// yet. The error has CodeNotFound if no other node can send the blob.
	ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error)
}

const (
	// reconcileInterval is how often the agent lists the runtime's containers.
	reconcileInterval = 10 * time.Second
	// defaultMaxLogBytes is the default for Config.MaxLogBytes.
	defaultMaxLogBytes = 4 << 30
	// hardwareInterval is how often the agent refreshes its lists of devices and images.
	hardwareInterval = 30 * time.Second
	// killTimeout is how long processes may survive SIGKILL before they're reported as stuck.
	killTimeout = 10 * time.Second
	// actionTimeout is the timeout for container runtime calls other than Import, Wait, Inspect, Signal and Kill.
	actionTimeout = 30 * time.Second
	// inspectTimeout is the timeout for Inspect and Signal. It's short so that a hung call can't hold up SIGKILL.
	inspectTimeout = 5 * time.Second
	// startTimeout is how long a start is retried while the registry, disk or network keeps failing.
	startTimeout = 5 * time.Minute
	// prepareTimeout limits how long it may take to create, check or resize a volume.
	prepareTimeout = 10 * time.Minute
	// noSpaceDelay is the delay between attempts on a full disk. It's long because each attempt may refill the disk.
	noSpaceDelay = 30 * time.Second
	// maxCreateAttempts is how many times creating a container may fail for unknown reasons before the run fails.
	maxCreateAttempts = 3
	// readyTimeout is how long requests wait for an agent that has just started.
	readyTimeout = 5 * time.Second
)

// ClusterLabel is the container label that holds the cluster's ID.
const ClusterLabel = containerspec.LabelCluster

// Agent runs the containers of one node. Call Run once; all other methods are safe for concurrent use.
type Agent struct {
	// clusterVersion is the newest data format that all servers understand, or 0 until a server has sent it.
	clusterVersion atomic.Uint64

	*runio.Server   // provides Exec, Dial and Logs
	*images.Service // pulls and removes images for the cluster

	// These fields are set by New. Each component does its own locking.
	cfg          Config
	checkpoint   *checkpoint.File
	reports      *reports.Queue
	locks        *locks.Table
	caches       *caches.Store
	collector    *gc.Collector
	devices      *devices.Manager
	images       *images.Store
	files        *filecontainer.Server
	transfers    *disktransfer.Service
	backups      *backupstore.Dir
	uploads      *uploads.Store
	code         *code.Store
	results      *results.Store
	packs        *results.Packs
	samples      *samples.Store
	meter        *samples.Meter
	idleRuns     atomic.Pointer[map[string]*model.IdleSample] // keyed by run ID; nil until the first measurement
	disk         *hostcheck.Disk
	shares       *hostcheck.Shares
	startTest    *hostcheck.StartTest
	startLimiter startLimiter

	group           *errgroup.Group // tracks the goroutines started by the current call to run
	hostCheckNow    chan struct{}   // wakes monitorHost
	hardwareChanged atomic.Bool     // tells monitorHost to refresh the devices right away
	offline         atomic.Bool     // set once heartbeats have been failing for offlineAfter
	heartbeatNow    chan struct{}   // wakes sendHeartbeats

	diskMeasurements singleflight.Group // see DiskFiles

	// reportedFacts holds the facts last sent to the cluster, or nil before the first report.
	reportedFacts atomic.Pointer[model.NodeFacts]

	// These fields hold the current values of Settings.Env, Settings.HubCaches and Settings.RefusesMemberImages.
	env                 atomic.Pointer[nodeenv.Env]
	hubCaches           atomic.Pointer[[]string]
	refusesMemberImages atomic.Bool

	// mu guards the fields below, and the runner fields that are marked as guarded by it.
	mu   sync.Mutex
	view clusterView // the assignments and other instructions received from the cluster
	// containersListed is true once the runtime has listed its containers. It's cleared when the agent restarts.
	containersListed bool
	// containers is the runtime's latest listing, keyed by container ID.
	containers map[string]runtime.State
	// runners is keyed by run ID, which is also the ID of the run's container.
	runners map[string]*runner
	// synced is closed once every assignment and every container has a runner.
	synced chan struct{}
	// orphans holds the containers without an assignment that were left running for an operator to decide on.
	orphans map[string]model.Orphan
	stats   Stats
}

// New creates an Agent. It fails if the files in cfg.Dir can't be read.
func New(cfg Config) (*Agent, error) {
	cfg.setDefaults()
	if err := os.MkdirAll(filepath.Join(cfg.Dir, "logs"), 0o700); err != nil {
		return nil, fmt.Errorf("agent: create log directory: %w", err)
	}

	checkpointFile, err := checkpoint.Open(filepath.Join(cfg.Dir, "agent.json"))
	if err != nil {
		return nil, err
	}

	// The node's address may have changed since the published ports were saved.
	if cfg.Publish.Replace != nil {
		checkpointFile.MovePorts(cfg.Publish.Replace)
	}

	uploadStore, err := uploads.Open(filepath.Join(cfg.Dir, "uploads"))
	if err != nil {
		return nil, err
	}

	a := &Agent{
		uploads:      uploadStore,
		backups:      cmp.Or(cfg.Backups, backupstore.NewDir(BackupsDir(cfg.Dir))),
		cfg:          cfg,
		checkpoint:   checkpointFile,
		locks:        locks.New(),
		reports:      reports.New(),
		startTest:    hostcheck.NewStartTest(cfg.Networks, cfg.Volumes),
		samples:      samples.New(),
		hostCheckNow: make(chan struct{}, 1),
		heartbeatNow: make(chan struct{}, 1),
		synced:       make(chan struct{}),
		startLimiter: startLimiter{maxStarts: max(2, goruntime.NumCPU())},
		view:         clusterView{assignments: map[string]*model.Assignment{}},
		containers:   map[string]runtime.State{},
		runners:      map[string]*runner{},
		orphans:      map[string]model.Orphan{},
	}

	a.code, err = code.New(code.Config{Dir: filepath.Join(cfg.Dir, "code"), IsLocked: a.mightBeUsingDisk, Log: cfg.Log})
	if err != nil {
		return nil, err
	}

	a.refusesMemberImages.Store(cfg.Facts.RefusesMemberImages)
	a.env.Store(&cfg.Env)
	a.hubCaches.Store(&cfg.HubCaches)
	a.initComponents()
	return a, nil
}

// initComponents creates the components that call back into the agent, and so can't be created before it.
func (a *Agent) initComponents() {
	cfg := &a.cfg

	// Wrap cfg.Volumes in three layers, which then apply to every use of a volume:
	//   - packs keeps copies of small results that can be read without a mount, and deletes a copy that goes stale.
	//   - caches evicts job caches to free space for the volume.
	//   - transfers protects any move or backup of the volume that's in progress.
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

	a.results = results.New(a.LogPath, a.reportStartOver)
	a.Service = images.NewService(a.images)
	a.collector = a.newCollector()
	a.files = a.newFileContainers()

	a.devices = devices.New(cfg.Devices, devices.Host{
		Name:       cfg.Facts.Name,
		BootID:     cfg.BootID,
		OnFault:    cfg.Facts.OnFault,
		Boottime:   cfg.Boottime,
		Log:        cfg.Log,
		Runtime:    cfg.Runtime,
		Runs:       nodeRuns{a},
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
		AwaitFileWrite:      cfg.Runtime.AwaitFileWrite,
		Holders:             a.checkpoint.DeviceHolders,
		Running:             a.runningRuns,
		Log:                 cfg.Log,
		IsUsedByDesktopOnly: a.devices.IsUsedByDesktopOnly,
		LogPath:             a.LogPath,
	})

	a.Server = runio.New(runio.Config{
		Node:        cfg.Facts.Name,
		Runs:        nodeRuns{a},
		Runtime:     cfg.Runtime,
		Networks:    cfg.Networks,
		LogPath:     a.LogPath,
		Unavailable: a.runtimeUnavailable,
	})
}

var _ model.NodeService = (*Agent)(nil)

// Run runs the agent until ctx is done, and then returns nil. Containers keep running.
//
// It returns an error in only two cases: this berthd is too old for the cluster, or the checkpoint (agent.json) can't
// be written. Without the checkpoint, the agent could give the same device to two runs.
//
// When the cluster is restored or recovered, the agent starts over as if berthd had restarted, because the cluster may
// have lost reports. The new assignments determine which containers it adopts, and which it leaves running for an
// operator to decide on.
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

// run starts the agent's loops and waits for them to exit.
func (a *Agent) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	a.group = group

	// Queue what the cluster must learn from the very first report: the runs that ended before a reboot, and the node's
	// shared directories.
	a.reportEarlierBoots()
	a.shares.Announce()

	group.Go(func() error { return a.watchAssignments(ctx) })

	loops := []func(context.Context){
		a.monitorHost,
		a.sendHeartbeats,
		a.sendReports,
		a.measure,
		a.collector.Run,
		a.caches.Run,
		a.code.Run,
		a.images.Run,
		a.files.Run,
		a.devices.Run,
		a.shares.Run,
		a.disk.Run,
		a.transfers.Run,
	}
	for _, loop := range loops {
		group.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return group.Wait()
}

// LogPath returns the path of a run's log file.
func (a *Agent) LogPath(run string) string {
	return logPath(a.cfg.Dir, run)
}

func logPath(dir, run string) string {
	return filepath.Join(dir, "logs", filepath.Base(run)+".log")
}

// IsDeviceHeld reports whether a run on this node holds the device.
func (a *Agent) IsDeviceHeld(device string) bool { return a.checkpoint.IsDeviceHeld(device) }

// CheckGPUHealth implements model.NodeService.
func (a *Agent) CheckGPUHealth(
	ctx context.Context, request model.HealthCheckRequest,
) ([]model.DeviceHealthCheck, error) {
	return a.devices.HealthCheck(ctx, request)
}

func (a *Agent) runtimeUnavailable(err error) error {
	return model.Errorf(model.CodeUnavailable,
		"container runtime on node %s isn't responding: %v", a.cfg.Facts.Name, err).
		Advise("Try again when `berth admin node ls` shows the node as ready")
}

// bootTimestamp returns the current time on the boot clock (CLOCK_BOOTTIME), which counts from when the host booted.
// Such times are only comparable within one boot, so the result includes the boot's ID.
func (a *Agent) bootTimestamp() model.BootTimestamp {
	return model.BootTimestamp{BootID: a.cfg.BootID, BoottimeMS: a.cfg.Boottime().Milliseconds()}
}

func (a *Agent) warn(message string, err error, args ...any) {
	retry.Warn(a.cfg.Log, message, err, args...)
}
