package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/internal/chunks"
)

// This file finishes reading a disk by briefly pausing the containers that write to it. A chunk of the disk is "due" if
// it still has to be read, "held" while it's buffered in memory, and "staged" while it's in a temporary file, waiting
// to be sent. If a pause doesn't succeed, errNextRound sends the backup into another round (see rounds.go).

const (
	// maxHeld is the number of chunks that can be buffered in memory.
	maxHeld = 128
	// maxDueBeforePause is the largest number of due chunks at which we try to finish with a pause. It's less than
	// maxHeld to allow for writes that happen before the pause starts.
	maxDueBeforePause = 96

	// A pause normally times out after shortPause. Once that has happened maxShortPauses times in one backup, the
	// limit rises to longPause, so that slow hosts can finish too.
	shortPause     = 400 * time.Millisecond
	longPause      = 5 * time.Second
	maxShortPauses = 5
)

// heldChunks buffers chunks in memory that have been read, but not yet staged or sent.
type heldChunks struct {
	data map[int64][]byte // keyed by chunk index
	free []byte           // the unused rest of the buffer
}

// readRest pauses the containers to read the remaining chunks into memory, and stages or sends them once the
// containers have resumed. It returns errNextRound if it runs out of time or memory.
func (t *transfer) readRest(ctx context.Context) error {
	// Only one backup at a time may have a buffer.
	if err := t.withKeepAlive(func() error { return t.memory.Acquire(ctx, 1) }); err != nil {
		return err
	}
	defer t.memory.Release(1)

	// Allocate outside the Go heap. The collector paces itself by the heap's size, so a large buffer there would let
	// just as much garbage pile up between collections.
	buffer, err := unix.Mmap(-1, 0, maxHeld*chunks.Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("allocate backup buffer: %w", err)
	}
	defer func() { _ = unix.Munmap(buffer) }() // fails only for a bad address

	held := &heldChunks{data: map[int64][]byte{}, free: buffer}

	// holdRest runs during the pause, and calls holdDue until no chunks are due.
	holdDue := func(context.Context) error { return t.holdDue(held) }
	holdRest := func(ctx context.Context) error { return t.readUntilUnchanged(ctx, holdDue) }

	readErr := t.withKeepAlive(func() error {
		// Read and sync first, so that little is left to do during the pause.
		if err := t.holdDue(held); err != nil {
			return err
		}
		if err := t.sync(); err != nil {
			return err
		}
		return t.whilePaused(ctx, t.pauseLimit(), holdRest)
	})
	if readErr != nil && !errors.Is(readErr, errNextRound) {
		return readErr
	}

	// The held chunks won't be read again unless they change, so stage or send them even if another round follows.
	for index, data := range held.data {
		if err := t.stageOrSend(index, chunks.SumOf(data), data); err != nil {
			return err
		}
	}
	return readErr
}

// stageRestWhilePaused stages all remaining chunks during one long pause. It's the last resort against a workload that
// writes faster than we can copy to the local disk.
func (t *transfer) stageRestWhilePaused(ctx context.Context) error {
	// stageRest runs during the pause, and calls stageDue until no chunks are due.
	stageDue := func(ctx context.Context) error { return t.readDue(ctx, t.stageChunk) }
	stageRest := func(ctx context.Context) error { return t.readUntilUnchanged(ctx, stageDue) }

	return t.withKeepAlive(func() error {
		// Sync first, so that there's less to do during the pause.
		if err := t.sync(); err != nil {
			return err
		}
		return t.whilePaused(ctx, longPause, stageRest)
	})
}

// readUntilUnchanged alternates between marking newly written chunks as due (collect) and calling readDue, until no
// chunks are due. One pass isn't enough, because the kernel keeps writing even while the containers are paused.
func (t *transfer) readUntilUnchanged(ctx context.Context, readDue func(context.Context) error) error {
	if err := t.sync(); err != nil {
		return err
	}

	for {
		if err := t.collect(ctx); err != nil {
			return err
		}
		if t.due.count() == 0 {
			return nil
		}
		if err := readDue(ctx); err != nil {
			return err
		}
	}
}

// holdDue reads all due chunks into held. If they don't fit, it reads none and returns errNextRound.
func (t *transfer) holdDue(held *heldChunks) error {
	// A chunk that's both held and due reuses its buffer, so it counts only once.
	needed := t.due.count()
	for index := range held.data {
		if isDue := t.due[index] != 0; !isDue {
			needed++
		}
	}
	if needed > maxHeld {
		return errNextRound
	}

	const parallelReads = 4
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for index := range t.due.all {
		if held.data[index] == nil {
			held.data[index] = held.free[:chunks.Size]
			held.free = held.free[chunks.Size:]
		}
		buffer := held.data[index]
		reads.Go(func() error { return t.image.Read(index, buffer) })
	}

	clear(t.due)
	return reads.Wait()
}

func (t *transfer) pauseLimit() time.Duration {
	if t.expiredPauses >= maxShortPauses {
		return longPause
	}
	return shortPause
}

// whilePaused runs work while the containers are frozen. When limit expires, it cancels work's context with the cause
// errNextRound. The containers resume as soon as that context is done, even if work is stuck in the kernel.
func (t *transfer) whilePaused(ctx context.Context, limit time.Duration, work func(context.Context) error) error {
	start := time.Now()
	freezeCtx, cancel := context.WithTimeout(ctx, longPause)
	defer cancel()

	resume, err := t.disk.Pause(freezeCtx)
	if err != nil {
		return fmt.Errorf("pause processes using the volume: %w", err)
	}

	pauseCtx, endPause := context.WithDeadlineCause(ctx, start.Add(limit), errNextRound)
	pausedFor := make(chan time.Duration)
	context.AfterFunc(pauseCtx, func() {
		resume()
		pausedFor <- time.Since(start)
	})

	err = work(pauseCtx)
	if pauseCtx.Err() != nil {
		t.expiredPauses++
	}

	// Don't return until the containers have resumed.
	endPause()
	duration := <-pausedFor
	t.longestPause = max(t.longestPause, duration)
	return err
}
