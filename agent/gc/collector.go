// Package gc cleans up what runs no longer need. It removes networks, mounts, deadlines and stop notice files left by a
// crash or reboot. It also deletes volumes and logs on the cluster's orders, logs over quota, and unused images when
// the disk fills up.
package gc

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"berth/agent/guard"
	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Intervals of the periodic work. Orders are carried out as they arrive.
const (
	Interval          = 30 * time.Second // between sweeps, which remove leftovers and enforce quotas
	ImageInterval     = 5 * time.Minute
	InventoryInterval = 10 * time.Minute
)

const mountTimeout = 10 * time.Minute

// Owners of locks, as shown in messages.
const (
	leftoverTask = "a cleanup task"
	volumeTask   = "a volume deletion"
	trimTask     = "a finished job's cleanup"
)

// CrashAfterLogs names a point at which tests crash the agent: logs are deleted, but the cluster doesn't know yet.
const CrashAfterLogs = "after-logs"

// Runs tells what the runs of this host still need.
type Runs interface {
	// IsManaged reports whether a run or a container has this id.
	IsManaged(id string) bool
	// HasContainer reports whether a run may still write output or results.
	HasContainer(run string) bool
	// UsesImage reports whether the image belongs to an assignment.
	UsesImage(image runtime.Image) bool
}

// Orders has what the cluster orders to delete.
type Orders struct {
	Volumes []string
	Trims   []model.TrimOrder // files to delete on the volumes of ended members of arrays
	Logs    []string          // ids of runs
	Images  []string          // names

	WithdrawnImages, PinnedImages []string // as in model.NodeOrders
}

// Guard is the separate process that kills runs at their deadlines.
type Guard interface {
	Clear(ctx context.Context, run string) error
	List(ctx context.Context) ([]guard.Entry, error)
}

// Config configures a Collector. All fields are required unless their comment names
// a default.
type Config struct {
	LogDir    string // output of runs: <run>.log and rotated files
	NoticeDir string // notices of runs: a directory per run

	Runtime  ImageStore
	Volumes  runtime.Volumes
	Networks runtime.Networks
	Guard    Guard
	Locks    *locks.Table
	Runs     Runs
	Boottime func() time.Duration
	Log      *slog.Logger

	Images      ImagePolicy
	MaxLogBytes int64 // for the logs of all ended runs together

	// Orders returns the latest orders. Orders returns false until all runs and
	// containers are known: before that, everything would look like a leftover.
	Orders        func() (Orders, bool)
	Report        func(model.Report)                       // queues a report to the cluster
	Unlocked      func()                                   // is called after locks were released
	Unmounted     func(ctx context.Context, volume string) // is called after a leftover mount was removed
	ImagesChanged func(ctx context.Context)                // is called after images were removed
	RemoveUploads func()                                   // deletes the uploads that no instance needs
	IsOnlyHost    func() bool                              // reports whether no other host needs the layers of images
	Crash         func(point string)                       // see CrashAfterLogs
}

// Collector is the garbage collector of one host.
type Collector struct {
	Config
	images            imageCollector
	logs              logIndex
	temporaryDisks    map[string]bool // that may still exist
	nextInventory     time.Duration
	sweepDue          atomic.Bool
	wake              chan struct{}
	imagesDue         atomic.Bool
	layersDue         atomic.Bool
	newLogBytes       atomic.Int64 // size of the logs that were added since the last sweep
	areLogsNearlyFull atomic.Bool
	limits            atomic.Pointer[limits]
}

// limits are the current values of Config.Images and Config.MaxLogBytes.
type limits struct {
	images      ImagePolicy
	maxLogBytes int64
}

// New returns a Collector.
func New(cfg Config) *Collector {
	c := &Collector{
		Config:         cfg,
		images:         imageCollector{Store: cfg.Runtime},
		logs:           logIndex{dir: cfg.LogDir, ended: map[string]endedLog{}},
		temporaryDisks: map[string]bool{},
		wake:           make(chan struct{}, 1),
	}
	c.SetLimits(cfg.Images, cfg.MaxLogBytes)
	return c
}

// SetLimits replaces Config.Images and Config.MaxLogBytes for the next collections.
func (c *Collector) SetLimits(images ImagePolicy, maxLogBytes int64) {
	c.limits.Store(&limits{images, maxLogBytes})
}

// Wake makes the collector carry out its orders now. That's cheap enough to do for each job.
func (c *Collector) Wake() { retry.Notify(c.wake) }

// Sweep wakes the collector, which then also removes leftovers and enforces quotas.
func (c *Collector) Sweep() {
	c.sweepDue.Store(true)
	c.Wake()
}

// RemoveImages starts a sweep that also removes unused images if the disk is full.
func (c *Collector) RemoveImages() {
	c.imagesDue.Store(true)
	c.Sweep()
}

// DiscardLayers wakes the collector, which then also deletes the compressed layers of pulled images if no other host
// needs them.
func (c *Collector) DiscardLayers() {
	c.layersDue.Store(true)
	c.Wake()
}

// Run collects at every interval, and after Wake, until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	var lastImages, nextSweep time.Duration
	volumes := map[string]string{}        // volume → last reported outcome
	logs := map[string]bool{}             // runs whose deleted logs were reported
	trims := map[model.TrimOrder]string{} // order → last error; "": trimmed
	for ctx.Err() == nil {
		pause := Interval
		if orders, ok := c.Orders(); ok {
			isSweep := c.sweepDue.Swap(false) || c.Boottime() >= nextSweep
			if isSweep {
				c.sweepLeftovers(ctx)
			}

			c.deleteVolumes(ctx, orders.Volumes, volumes)
			c.trimVolumes(ctx, orders.Trims, trims)
			c.deleteOrderedLogs(orders.Logs, logs)
			c.deleteImages(ctx, append(c.findNames(ctx, orders.WithdrawnImages), orders.Images...))
			if isSweep { // after the orders, which may have made room
				c.removeLogs()
				c.RemoveUploads()
				nextSweep = c.Boottime() + Interval
			}

			now := c.Boottime()
			if urgent := c.imagesDue.Swap(false); urgent || lastImages == 0 || now >= lastImages+ImageInterval {
				lastImages = now
				c.removeImages(ctx, orders.PinnedImages, urgent)
				c.layersDue.Store(true)
			}

			if c.layersDue.Swap(false) {
				c.discardLayers(ctx)
			}
			pause = nextSweep - c.Boottime()
		}
		retry.Sleep(ctx, pause, c.wake)
	}
}

func (c *Collector) sweepLeftovers(ctx context.Context) {
	if now := c.Boottime(); now >= c.nextInventory {
		if err := c.takeInventory(ctx); err != nil {
			c.warn("failed to list volumes and run logs", err)
		} else {
			c.nextInventory = now + InventoryInterval
		}
	}
	c.removeLeftovers(ctx)
	c.clearStaleDeadlines(ctx)
	c.removeStaleNotices()
	c.repairNetworks(ctx)
}

// unlock releases the locks of a task and wakes the runs that wait for them.
func (c *Collector) unlock(task string) {
	c.Locks.Unlock(task)
	c.Unlocked()
}

func (c *Collector) warn(message string, err error, args ...any) {
	retry.Warn(c.Log, message, err, args...)
}
