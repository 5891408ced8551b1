// Package live backs up a disk while containers are writing to it. The backup is crash-consistent, as if power had
// failed right after a sync. See DESIGN.md.
package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"golang.org/x/sync/semaphore"

	"berth/internal/chunks"
	"berth/runtime"
)

// maxSends limits the memory for reading. Further calls of Send wait.
const maxSends = 3

var (
	errInterrupted = fmt.Errorf("backup interrupted by an unmount, a resize or a newer backup: %w", runtime.ErrUnavailable)
	errUnsupported = errors.New("this node can only back up a volume while its instance is stopped")
	errTooBusy     = errors.New("volume is changing too fast to back up. Try again when there are fewer writes, or stop the instance")
	errNoStaging   = errors.New("volume is changing faster than it can be sent, and the node has no spare disk space for a temporary copy. Free up disk space on the node, or stop the instance")
	errEvicted     = fmt.Errorf("backup interrupted because a volume needs the disk space of its temporary copy: %w", runtime.ErrUnavailable)
	errMissed      = errors.New("couldn't track all writes to the volume. Stop the instance to back it up")
)

// Disk is a mounted volume.
type Disk struct {
	ID    string
	Image string // path of the image file
	Mount string // path at which the loop device of the image is mounted
	// Pause freezes all containers that use the disk. After an error they must run. resume is called once, from any goroutine.
	Pause func(ctx context.Context) (resume func(), err error)
	// Reserve reserves the space of the image again, after each piece of a trim. It must not wait for a caller of Forget.
	Reserve func() error
	// SpareMiB returns the free space next to the image that nothing else has been promised.
	SpareMiB func() int64
}

// Copier remembers which chunks of each disk were written since its last backup. It is safe for concurrent use.
type Copier struct {
	log     *slog.Logger
	sends   *semaphore.Weighted
	memory  *semaphore.Weighted // for heldChunks, which only one Send may have
	staging stagingArea

	mu    sync.Mutex
	disks map[string]*history
}

// history is what the latest Send of a disk leaves for the next one.
type history struct {
	cancel context.CancelCauseFunc
	done   chan struct{} // until it is closed, only that Send uses the fields below

	tracker *tracker   // may be nil
	sum     chunks.Sum // of the list since which the tracker has all marks; zero: there is no such list
}

// New returns a Copier, which uses no resources before the first Send.
func New(log *slog.Logger) *Copier {
	return &Copier{
		log:    log,
		sends:  semaphore.NewWeighted(maxSends),
		memory: semaphore.NewWeighted(1),
		disks:  map[string]*history{},
	}
}

// Send writes a whole stream, which changes base into the list of the disk at one moment. Send ends an earlier Send of the
// same disk. The error is runtime.ErrUnavailable if Forget, EvictStaged or a newer Send has ended the call.
func (c *Copier) Send(ctx context.Context, disk Disk, base *chunks.List, to io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	h := c.takeOver(disk.ID, cancel)

	// With the pipe, the work on the disk can end while a write to the network blocks.
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { in.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer close(h.done)
		if err := c.send(ctx, disk, h, base, in); ctx.Err() == nil {
			in.CloseWithError(err)
		}
	}()

	_, err := io.CopyBuffer(to, out, make([]byte, chunks.Size))
	cancel(err)
	<-h.done
	return err
}

// Forget must precede each unmount and each growth of a disk. When Forget returns, the Copier doesn't use the disk, and its
// containers run. A Send that is blocked in a write returns after that write.
func (c *Copier) Forget(id string) {
	h := c.takeOver(id, func(error) {})
	defer close(h.done)
	h.dropTracker()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disks[id] == h {
		delete(c.disks, id)
	}
}

// StagedMiB returns the disk space that backups in progress hold. EvictStaged frees it.
func (c *Copier) StagedMiB() int64 { return c.staging.mib.Load() }

// EvictStaged frees all of StagedMiB before it returns. The calls of Send that held some end with runtime.ErrUnavailable.
func (c *Copier) EvictStaged() { c.staging.evict() }

// takeOver ends the present use of a disk, and returns its history. The caller must close history.done.
func (c *Copier) takeOver(id string, cancel context.CancelCauseFunc) *history {
	h := &history{cancel: cancel, done: make(chan struct{})}
	c.mu.Lock()
	earlier := c.disks[id]
	c.disks[id] = h
	c.mu.Unlock()

	if earlier != nil {
		earlier.cancel(errInterrupted)
		<-earlier.done
		h.tracker = earlier.tracker
		h.sum = earlier.sum
	}
	return h
}

// track makes sure that the tracker watches the device of a mount.
func (h *history) track(mount string) error {
	dir, device, err := openMount(mount)
	if err != nil {
		return err
	}
	dir.Close()
	if h.tracker == nil || h.tracker.device != device {
		h.dropTracker()
		h.tracker, err = newTracker(device)
	}
	return err
}

func (h *history) dropTracker() {
	if h.tracker != nil {
		h.tracker.close()
	}
	h.tracker = nil
	h.sum = chunks.Sum{}
}
