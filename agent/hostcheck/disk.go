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

// DiskSpace is the space, in bytes, of the disk that stores the volumes.
type DiskSpace struct {
	Free  int64 // without the data of containers that the kernel hasn't written to the disk yet
	Total int64
}

const (
	diskInterval = 250 * time.Millisecond // between checks; containers may write some GB/s
	thawInterval = 5 * time.Second        // between attempts to thaw, if no space is checked
	maxDiskMark  = 1 << 30                // diskMark of a disk of 20 GiB or more
)

// diskLevel says how full the disk is. The levels have hysteresis (see next), so that the level doesn't flap.
type diskLevel int

const (
	diskOK        diskLevel = iota
	diskLow                 // the node accepts no runs
	diskFull                // the containers are frozen too, except for those that must stop
	diskExhausted           // all containers are frozen
)

// next returns the level for the current space. The limits are multiples of diskMark: the disk gets low
// below 2, full below 1, and exhausted below 0.5. A level ends only when there is more space: exhausted
// ends at 1, full at 2, and low at 3.
func (l diskLevel) next(s DiskSpace) diskLevel {
	switch mark := diskMark(s); {
	case s.Free < mark/2:
		return diskExhausted
	case s.Free < mark:
		return max(l, diskFull)
	case s.Free < 2*mark:
		return min(max(l, diskLow), diskFull)
	case s.Free < 3*mark:
		return min(l, diskLow)
	}
	return diskOK
}

// diskMark returns the unit for the limits of the levels: 1 GiB, or a twentieth of a disk below 20 GiB.
func diskMark(s DiskSpace) int64 { return min(maxDiskMark, s.Total/20) }

// DiskConfig configures a Disk. All fields are required unless their comment names a default.
type DiskConfig struct {
	Space   func() (DiskSpace, error) // nil: containers can always write to their volumes, so that nothing is checked
	Freeze  func(ctx context.Context, container string, freeze bool) error
	Running func() (mustStop map[string]bool) // returns the running containers, and which of them must stop
	Changed func()                            // is called when the diskLevel changes
	Full    func()                            // is called at each check while the disk is full
	Log     *slog.Logger
}

// Disk protects the data of containers on a disk that can't reserve space for volumes: before
// their writes would fail, the node accepts no more runs, and then the containers are frozen. They
// continue when the disk has space again. Only Disk freezes containers, also for backups (Pause), so that no reason
// to freeze ends the other. All methods are safe for concurrent use.
type Disk struct {
	cfg  DiskConfig
	wake chan struct{}

	mu     sync.Mutex
	level  diskLevel
	mark   int64                    // bytes, see diskMark
	paused map[string]chan struct{} // by container; closed at the end of its pause

	freezeMu sync.Mutex      // is held while containers are frozen or thawed; lock it before mu
	thawed   map[string]bool // containers that are known to run; an earlier agent may have frozen the others
}

// NewDisk returns a Disk.
func NewDisk(cfg DiskConfig) *Disk {
	return &Disk{cfg: cfg, wake: make(chan struct{}, 1), paused: map[string]chan struct{}{}, thawed: map[string]bool{}}
}

// Wake must be called when the running containers change.
func (d *Disk) Wake() { retry.Notify(d.wake) }

// Run checks the disk until ctx ends.
func (d *Disk) Run(ctx context.Context) {
	for d.cfg.Space == nil && retry.Sleep(ctx, thawInterval, d.wake) {
		d.freezeContainers(ctx)
	}

	for ctx.Err() == nil {
		space, err := d.cfg.Space()
		if err != nil {
			retry.Warn(d.cfg.Log, "failed to read free space on volume disk", err)
		} else if before, now := d.update(space); before != now {
			d.cfg.Log.Warn("free space on volume disk crossed a threshold", "free_mib", space.Free>>20, "accepts_runs", now == diskOK, "containers_frozen", now >= diskFull)
			d.cfg.Changed()
		}

		d.freezeContainers(ctx)
		if d.IsFull() {
			d.cfg.Full()
		}
		retry.Sleep(ctx, diskInterval, nil)
	}
}

func (d *Disk) update(space DiskSpace) (before, now diskLevel) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before = d.level
	d.level, d.mark = before.next(space), diskMark(space)
	return before, d.level
}

// freezeContainers freezes the running containers while the disk is full, and lets them continue when
// the disk has space again. A run that must stop isn't frozen on a full disk, so that it can save its
// work. On an exhausted disk all containers are frozen, because one container could make the writes of all
// others fail.
func (d *Disk) freezeContainers(ctx context.Context) {
	d.freezeMu.Lock()
	defer d.freezeMu.Unlock()

	running := d.cfg.Running()
	level := d.current()
	maps.DeleteFunc(d.thawed, func(id string, _ bool) bool {
		_, isRunning := running[id]
		return !isRunning
	})

	for id, mustStop := range running {
		freeze := level == diskExhausted || level == diskFull && !mustStop
		if !freeze && (d.thawed[id] || d.pauseOf(id) != nil) { // a freeze is repeated, because the guard thaws after a pause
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

// Readiness returns why the disk keeps this node from accepting runs. The message omits the current free space, because
// the cluster records each changed message as an event.
func (d *Disk) Readiness() model.Readiness {
	d.mu.Lock()
	defer d.mu.Unlock()

	mib := d.mark >> 20
	switch d.level {
	case diskLow:
		return model.Readiness{
			Reason: model.ReasonDiskFull,
			Text: message.New("volume disk has less than %s free", words.Size(3*mib)).
				Advise("Free up disk space. Containers will be frozen if free space drops below %s", words.Size(mib)),
		}
	case diskFull, diskExhausted:
		return model.Readiness{
			Reason: model.ReasonDiskFull,
			Text: message.New("volume disk is full; containers are frozen").
				Advise("Free up disk space. Containers will resume once %s is available", words.Size(2*mib)),
		}
	}
	return model.Readiness{Ready: true}
}

// SpaceWatch warns early that a disk gets full, on every kind of file system. The warning must be early, because the
// cluster can't record a notification on a full disk. The zero value has no warning. SpaceWatch isn't safe for concurrent
// use.
type SpaceWatch struct{ isLow bool }

// Problem returns the warning about the disk of a directory; empty: none. The warning begins below 4 GiB, or below a
// twentieth of a smaller disk, and ends at twice that space. The text doesn't change with the space.
func (w *SpaceWatch) Problem(dir string, s DiskSpace) string {
	limit := min(4*maxDiskMark, s.Total/20)
	w.isLow = s.Free < limit || w.isLow && s.Free < 2*limit
	if !w.isLow {
		return ""
	}
	return fmt.Sprintf("disk for %s has less than %s free. Delete files or unused images and volumes", dir, words.Bytes(limit))
}
