// Package live backs up a disk while containers are writing to it. The backup is crash-consistent, as if power had
// failed right after a sync.
//
// The disk is copied in chunks of 1 MiB. A tracker in the kernel marks each chunk that's written, and the backup
// rereads the marked chunks in rounds until few are left. It then briefly pauses the containers to read the rest.
// Chunks that have been read are "staged" in a temporary file until they're sent. See DESIGN.md for details.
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

// maxSends is the number of disks that are read at once, which limits memory use. Further calls to Send wait.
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
	// Pause freezes all containers that use the disk. If it fails, it must leave them running. resume is called
	// exactly once, from any goroutine.
	Pause func(ctx context.Context) (resume func(), err error)
	// Reserve preallocates the image's disk space again. A backup trims the filesystem piece by piece, which releases
	// space, and calls Reserve after each piece. Reserve must not wait for anything that calls Forget.
	Reserve func() error
	// SpareMiB returns the free space on the image's filesystem that hasn't been promised to anything else.
	SpareMiB func() int64
}

// Copier remembers which chunks of each disk were written since its last backup. It is safe for concurrent use.
type Copier struct {
	log     *slog.Logger
	sends   *semaphore.Weighted // enforces maxSends
	memory  *semaphore.Weighted // lets only one Send at a time allocate the buffer for its pause (see readRest)
	staging stagingArea

	mu    sync.Mutex
	disks map[string]*history // keyed by Disk.ID
}

// history is the state that one Send of a disk hands on to the next.
type history struct {
	// cancel interrupts the Send that owns the history. Until done is closed, only that Send may use the fields below.
	cancel context.CancelCauseFunc
	done   chan struct{}

	tracker *tracker // nil if writes aren't being tracked

	// sum is the checksum of the last completed backup's chunk list. The tracker has marked every write since that
	// backup. sum is zero if there is no such backup, in which case every chunk must be read.
	sum chunks.Sum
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

// Send writes a point-in-time copy of the disk as a stream of chunks. base lists the chunks that the receiver already
// has, and the stream leaves those out. Send interrupts any earlier Send of the same disk. It returns
// runtime.ErrUnavailable if it's itself interrupted by Forget, EvictStaged or a newer Send.
func (c *Copier) Send(ctx context.Context, disk Disk, base *chunks.List, to io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	h := c.takeOver(disk.ID, cancel)

	// Going through a pipe lets us stop working on the disk even while a write to the network is blocked.
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer close(h.done)
		err := c.send(ctx, disk, h, base, writer)
		if ctx.Err() == nil { // otherwise, the AfterFunc reports the cause
			writer.CloseWithError(err)
		}
	}()

	_, err := io.CopyBuffer(to, reader, make([]byte, chunks.Size))
	cancel(err)
	<-h.done
	return err
}

// Forget interrupts any Send of a disk, and stops tracking its writes. It must be called before every unmount or
// resize. Once Forget returns, the Copier is no longer using the disk or pausing its containers. However, a Send that's
// blocked on its writer doesn't return until the write finishes.
func (c *Copier) Forget(id string) {
	h := c.takeOver(id, func(error) {}) // Forget itself can't be interrupted
	defer close(h.done)
	h.dropTracker()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disks[id] == h {
		delete(c.disks, id)
	}
}

// StagedMiB returns the disk space used by backups in progress. EvictStaged frees it.
func (c *Copier) StagedMiB() int64 { return c.staging.mib.Load() }

// EvictStaged frees all staging space before it returns. Every Send that was using some fails with
// runtime.ErrUnavailable.
func (c *Copier) EvictStaged() { c.staging.evict() }

// takeOver interrupts whatever is using a disk, waits for it to stop, and returns the disk's history. The next takeOver
// calls cancel to interrupt the caller in turn. The caller must close the history's done channel when it's finished.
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

// track makes sure that h has a tracker for the device that's currently mounted at mount.
func (h *history) track(mount string) error {
	dir, device, err := openMount(mount)
	if err != nil {
		return err
	}
	dir.Close()

	if h.tracker != nil && h.tracker.device == device {
		return nil
	}
	h.dropTracker()
	h.tracker, err = newTracker(device)
	return err
}

// dropTracker stops tracking writes, so the next backup has to read every chunk.
func (h *history) dropTracker() {
	if h.tracker != nil {
		h.tracker.close()
	}
	h.tracker = nil
	h.sum = chunks.Sum{}
}
