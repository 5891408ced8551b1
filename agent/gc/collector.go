// Package gc cleans up what a node's runs no longer need. It has three jobs:
//
//   - It removes leftovers, which are the networks, mounts, deadlines and stop notice files that remain after a crash
//     or reboot.
//   - It deletes the volumes, logs and images that the cluster tells it to (see Instructions).
//   - It enforces quotas, by deleting logs that exceed theirs and unused images when the disk fills up.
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

// How often the periodic work runs. Deletions that the cluster requests are carried out as soon as they arrive.
const (
	Interval          = 30 * time.Second // between sweeps, which remove leftovers and enforce quotas
	ImageInterval     = 5 * time.Minute  // between checks for unused images
	InventoryInterval = 10 * time.Minute // between full listings of the node's volumes and logs
)

// mountTimeout limits how long mounting, trimming and unmounting one volume may take.
const mountTimeout = 10 * time.Minute

// Names under which the collector takes locks. They appear in messages.
const (
	leftoverTask = "a cleanup task"
	volumeTask   = "a volume deletion"
	trimTask     = "a finished job's cleanup"
)

// CrashAfterLogs is a crash point for tests. It comes after logs are deleted, but before the cluster is told.
const CrashAfterLogs = "after-logs"

// Runs tells the collector what this node's runs still need.
type Runs interface {
	// IsManaged reports whether the agent knows of a run or container with this ID.
	IsManaged(id string) bool
	// HasContainer reports whether a run may still write output or results.
	HasContainer(run string) bool
	// UsesImage reports whether any run that's assigned to this node needs the image.
	UsesImage(image runtime.Image) bool
}

// Instructions lists what the cluster has told this node to delete.
type Instructions struct {
	Volumes []string
	Trims   []model.TrimInstruction // files to delete from the volumes of finished array tasks
	Logs    []string                // run IDs
	Images  []string                // image names

	// WithdrawnImages lists the digests of images to delete, whatever their names are on this node.
	WithdrawnImages []string
	// PinnedImages lists the digests of images that are removed only as a last resort.
	PinnedImages []string
}

// Guard is the separate process that kills runs at their deadlines.
type Guard interface {
	Clear(ctx context.Context, run string) error
	List(ctx context.Context) ([]guard.Entry, error)
}

// Config configures a Collector. All fields are required.
type Config struct {
	LogDir    string // holds each run's output, in <run>.log and rotated files
	NoticeDir string // holds each run's directory of notices, which its container sees as /run/berth

	Runtime  ImageStore
	Volumes  runtime.Volumes
	Networks runtime.Networks
	Guard    Guard
	Locks    *locks.Table
	Runs     Runs
	Boottime func() time.Duration // returns the time since boot, which is the collector's clock
	Log      *slog.Logger

	Images      ImagePolicy
	MaxLogBytes int64 // limits the total size of finished runs' logs

	// Instructions returns the cluster's latest instructions. It returns false until the agent has loaded all runs and
	// containers, because until then everything would look like a leftover.
	Instructions func() (Instructions, bool)
	// Report queues a report to the cluster.
	Report func(model.Report)
	// Unlocked is called after the collector has released locks.
	Unlocked func()
	// Mounted is called after a volume has been locked and mounted at dir, before it's trimmed.
	Mounted func(ctx context.Context, volume, dir string)
	// Unmounted is called after a leftover mount has been removed, or an unmounted volume's space has been freed.
	Unmounted func(ctx context.Context, volume string)
	// ImagesChanged is called after images have been removed.
	ImagesChanged func(ctx context.Context)
	// RemoveUploads deletes the uploads that no instance needs.
	RemoveUploads func()
	// IsOnlyNode reports whether this is the cluster's only node, in which case no peer needs its image layers.
	IsOnlyNode func() bool
	// Crash is called at CrashAfterLogs, so that tests can crash the agent there.
	Crash func(point string)
}

// Collector is a node's garbage collector.
type Collector struct {
	Config
	images         imageCollector
	logs           logIndex
	temporaryDisks map[string]bool // IDs of temporary disks that may still exist
	nextInventory  time.Duration   // when takeInventory is next due, in Boottime
	sweepDue       atomic.Bool     // set by Sweep
	wake           chan struct{}   // signaled by Wake
	imagesDue      atomic.Bool     // set by RemoveImages
	layersDue      atomic.Bool     // set by DiscardLayers, and after each check for unused images
	newLogBytes    atomic.Int64    // size of the logs added since the last sweep
	logsNearlyFull atomic.Bool     // as of the last sweep
	limits         atomic.Pointer[limits]
}

// limits holds the current values of Config.Images and Config.MaxLogBytes, which SetLimits can change.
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

// SetLimits overrides Config.Images and Config.MaxLogBytes from now on.
func (c *Collector) SetLimits(images ImagePolicy, maxLogBytes int64) {
	c.limits.Store(&limits{images, maxLogBytes})
}

// Wake makes the collector carry out the cluster's instructions now. It's cheap enough to call once per job.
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

// DiscardLayers wakes the collector, which then also deletes the compressed layers of pulled images, unless other
// nodes may need them.
func (c *Collector) DiscardLayers() {
	c.layersDue.Store(true)
	c.Wake()
}

// Run collects garbage every Interval, and whenever it's woken, until ctx is done.
func (c *Collector) Run(ctx context.Context) {
	// Both times are in Boottime. lastImageCheck is 0 until the first check for unused images.
	var lastImageCheck, nextSweep time.Duration

	// The cluster keeps sending an instruction until it has processed the node's report. These maps keep the work and
	// the report from being repeated in the meantime.
	reportedVolumes := map[string]string{}
	reportedLogs := map[string]bool{}
	reportedTrims := map[model.TrimInstruction]string{}

	for ctx.Err() == nil {
		instructions, ok := c.Instructions()
		if !ok {
			retry.Sleep(ctx, Interval, c.wake)
			continue
		}

		sweepRequested := c.sweepDue.Swap(false)
		sweep := sweepRequested || c.Boottime() >= nextSweep
		if sweep {
			c.sweepLeftovers(ctx)
		}

		c.deleteVolumes(ctx, instructions.Volumes, reportedVolumes)
		c.trimVolumes(ctx, instructions.Trims, reportedTrims)
		c.deleteRequestedLogs(instructions.Logs, reportedLogs)
		withdrawn := c.findNames(ctx, instructions.WithdrawnImages)
		c.deleteImages(ctx, append(withdrawn, instructions.Images...))

		// Enforce quotas after those deletions, which may already have freed enough space.
		if sweep {
			c.enforceLogQuota()
			c.RemoveUploads()
			nextSweep = c.Boottime() + Interval
		}

		now := c.Boottime()
		urgent := c.imagesDue.Swap(false)
		if urgent || lastImageCheck == 0 || now >= lastImageCheck+ImageInterval {
			lastImageCheck = now
			c.removeUnusedImages(ctx, instructions.PinnedImages, urgent)
			c.layersDue.Store(true)
		}

		if c.layersDue.Swap(false) {
			c.discardLayers(ctx)
		}

		retry.Sleep(ctx, nextSweep-c.Boottime(), c.wake)
	}
}

// sweepLeftovers removes whatever runs have left behind, after taking inventory if that's due.
func (c *Collector) sweepLeftovers(ctx context.Context) {
	if now := c.Boottime(); now >= c.nextInventory {
		if err := c.takeInventory(ctx); err != nil {
			c.warn("failed to list volumes and run logs", err)
		} else {
			c.nextInventory = now + InventoryInterval
		}
	}

	c.removeLeftovers(ctx)
	c.freeReleasedVolumes(ctx)
	c.clearStaleDeadlines(ctx)
	c.removeStaleNotices()
	c.repairNetworks(ctx)
}

// unlock releases a task's locks and wakes the runs that are waiting for them.
func (c *Collector) unlock(task string) {
	c.Locks.Unlock(task)
	c.Unlocked()
}

func (c *Collector) warn(message string, err error, args ...any) {
	retry.Warn(c.Log, message, err, args...)
}
