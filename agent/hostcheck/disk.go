package hostcheck

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"berth/internal/message"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
)

// DiskSpace describes the disk that stores the volumes. Its sizes are in bytes.
type DiskSpace struct {
	// Free is the free space, minus the data that containers have written but the kernel hasn't flushed yet.
	Free  int64
	Total int64
}

const (
	// diskInterval is how often free space is checked. It's short because containers can write several GB/s.
	diskInterval = 250 * time.Millisecond
	// thawInterval is how often thawing is retried when free space isn't being checked.
	thawInterval = 5 * time.Second
	// maxDiskMark caps the unit of the free space thresholds (see diskMark), in bytes.
	maxDiskMark = 1 << 30
)

// diskLevel says how full the disk is.
type diskLevel int

const (
	diskOK        diskLevel = iota
	diskLow                 // the node accepts no new runs
	diskFull                // containers are also frozen, except for the ones that are being stopped
	diskExhausted           // all containers are frozen
)

// next returns the level that follows l, given the current space. To keep the level from flapping, leaving a level
// takes more free space than entering it. In multiples of diskMark:
//
//	level      entered below  left at
//	low        2              3
//	full       1              2
//	exhausted  0.5            1
func (l diskLevel) next(s DiskSpace) diskLevel {
	mark := diskMark(s)
	// isAtLeast reports whether the disk is now at the given level or a worse one.
	isAtLeast := func(level diskLevel, enteredBelow, leftAt int64) bool {
		if l >= level {
			return s.Free < leftAt
		}
		return s.Free < enteredBelow
	}

	switch {
	case isAtLeast(diskExhausted, mark/2, mark):
		return diskExhausted
	case isAtLeast(diskFull, mark, 2*mark):
		return diskFull
	case isAtLeast(diskLow, 2*mark, 3*mark):
		return diskLow
	}
	return diskOK
}

// diskMark returns the unit for the level thresholds, in bytes. It's 1 GiB, or 5% of a disk smaller than 20 GiB.
func diskMark(s DiskSpace) int64 { return min(maxDiskMark, s.Total/20) }

// DiskConfig configures a Disk. All fields are required except Space.
type DiskConfig struct {
	// Space measures the disk. If it's nil, free space isn't monitored, which is safe only if containers can always
	// write to their volumes.
	Space func() (DiskSpace, error)
	// Freeze freezes or thaws a container.
	Freeze func(ctx context.Context, container string, freeze bool) error
	// Running returns the IDs of the running containers, each mapped to whether it's being stopped.
	Running func() (mustStop map[string]bool)
	// Changed is called when free space crosses a threshold.
	Changed func()
	// Full is called after every check that finds the disk full.
	Full func()
	Log  *slog.Logger
}

// Disk protects containers' data on a disk that can't reserve space for volumes. As the disk fills up, the node first
// stops accepting runs, and then freezes its containers before their writes start to fail. They resume once there's
// space again.
//
// Backups also freeze containers through Disk (see Pause). That way, the end of a backup can't thaw a container while
// the disk is full, and freed space can't thaw one during a backup. Disk is safe for concurrent use.
type Disk struct {
	cfg  DiskConfig
	wake chan struct{}

	mu    sync.Mutex
	level diskLevel
	mark  int64 // the latest result of diskMark

	// freezeMu is held while freezing or thawing containers, and must be locked before mu.
	freezeMu sync.Mutex
	// thawed holds the containers that are known not to be frozen. An earlier agent may have frozen any of the others.
	thawed map[string]bool
	// paused holds the containers that are frozen for a backup.
	paused map[string]bool
}

// NewDisk returns a Disk.
func NewDisk(cfg DiskConfig) *Disk {
	return &Disk{cfg: cfg, wake: make(chan struct{}, 1), paused: map[string]bool{}, thawed: map[string]bool{}}
}

// Wake tells d that the set of running containers has changed. Call it after every such change.
func (d *Disk) Wake() { retry.Notify(d.wake) }

// Run monitors the disk, and freezes and thaws containers, until ctx is done.
func (d *Disk) Run(ctx context.Context) {
	if d.cfg.Space == nil {
		// There's nothing to measure, but a backup or an earlier agent may still have left containers frozen.
		for retry.Sleep(ctx, thawInterval, d.wake) {
			d.freezeContainers(ctx)
		}
		return
	}

	for ctx.Err() == nil {
		d.checkSpace()
		d.freezeContainers(ctx)
		if d.IsFull() {
			d.cfg.Full()
		}
		retry.Sleep(ctx, diskInterval, nil)
	}
}

// checkSpace measures the disk and updates the level. If the measurement fails, the level stays as it is.
func (d *Disk) checkSpace() {
	space, err := d.cfg.Space()
	if err != nil {
		retry.Warn(d.cfg.Log, "failed to read free space on volume disk", err)
		return
	}

	before, after := d.update(space)
	if before != after {
		d.cfg.Log.Warn("free space on volume disk crossed a threshold",
			"free_mib", space.Free>>20, "accepts_runs", after == diskOK, "containers_frozen", after >= diskFull)
		d.cfg.Changed()
	}
}

// update sets the level from a measurement, and returns the old and new levels.
func (d *Disk) update(space DiskSpace) (before, after diskLevel) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before = d.level
	d.level = before.next(space)
	d.mark = diskMark(space)
	return before, d.level
}

// freezeContainers freezes the running containers while the disk is full, and thaws them once it has space again. A
// run that's being stopped isn't frozen on a full disk, so that it can save its work. On an exhausted disk even those
// are frozen, because one container could make everyone else's writes fail.
func (d *Disk) freezeContainers(ctx context.Context) {
	d.freezeMu.Lock()
	defer d.freezeMu.Unlock()

	running := d.cfg.Running()
	level := d.current()

	// Forget the containers that have stopped.
	maps.DeleteFunc(d.thawed, func(id string, _ bool) bool {
		_, isRunning := running[id]
		return !isRunning
	})

	for id, mustStop := range running {
		freeze := level == diskExhausted || (level == diskFull && !mustStop)

		// Don't thaw a container that's already thawed, or that a backup has paused. Freezing, in contrast, is repeated
		// every time: a while after a backup's pause, the berth-guard process thaws the container in case berthd died.
		if !freeze && (d.thawed[id] || d.paused[id]) {
			continue
		}

		if err := d.cfg.Freeze(ctx, id, freeze); err != nil {
			retry.Warn(d.cfg.Log, "failed to freeze or resume container; will retry", err, "container", id)
			continue
		}
		d.thawed[id] = !freeze
	}
}

// IsFull reports whether the disk is so full that containers are frozen.
func (d *Disk) IsFull() bool { return d.current() >= diskFull }

func (d *Disk) current() diskLevel {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.level
}

// Readiness says whether the disk has enough space for the node to accept runs, and if not, why. The message leaves
// out the current free space, because the cluster records an event every time the message changes.
func (d *Disk) Readiness() model.Readiness {
	d.mu.Lock()
	defer d.mu.Unlock()

	markMiB := d.mark >> 20 // the multiples below are the thresholds in diskLevel.next
	switch d.level {
	case diskLow:
		return model.Readiness{
			Reason: model.ReasonDiskFull,
			Text: message.New("volume disk has less than %s free", words.Size(3*markMiB)).
				Advise("Containers will be frozen if free space drops below %s. To see what fills the disk: `berth df`",
					words.Size(markMiB)),
		}
	case diskFull, diskExhausted:
		return model.Readiness{
			Reason: model.ReasonDiskFull,
			Text: message.New("volume disk is full; containers are frozen").
				Advise("Containers will resume once %s is free. To see what fills the disk: `berth df`",
					words.Size(2*markMiB)),
		}
	}
	return model.Readiness{Ready: true}
}

// SpaceWatch gives early warning that a disk is filling up, whatever its filesystem. The warning has to come early,
// because the cluster can't record a notification once the disk is full. The zero value is ready to use. It isn't safe
// for concurrent use.
type SpaceWatch struct{ low bool }

// Problem returns a warning if the disk that holds dir is low on space, and "" otherwise. The warning appears below
// 4 GiB or 5% of the disk, whichever is less, and clears at twice that. Its text doesn't vary with the free space.
func (w *SpaceWatch) Problem(dir string, s DiskSpace) string {
	limit := min(4*maxDiskMark, s.Total/20)
	stillLow := w.low && s.Free < 2*limit
	w.low = s.Free < limit || stillLow
	if !w.low {
		return ""
	}
	return fmt.Sprintf("disk for %s has less than %s free. To see what fills it: berth df",
		dir, words.Bytes(limit))
}
