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

const (
	maxHeld           = 128 // chunks in memory
	maxDueBeforePause = 96  // leaves room for the writes until the pause

	// A timer ends each pause after shortPause. A host that was too slow for that maxShortPauses times gets longPause.
	shortPause     = 400 * time.Millisecond
	longPause      = 5 * time.Second
	maxShortPauses = 5
)

// heldChunks are read and not sent yet.
type heldChunks struct {
	data map[int64][]byte
	free []byte
}

// readRest reads the last chunks into memory, with a pause, and stages or sends them afterwards.
func (t *transfer) readRest(ctx context.Context) error {
	if err := t.withKeepAlive(func() error { return t.memory.Acquire(ctx, 1) }); err != nil {
		return err
	}
	defer t.memory.Release(1)
	// On Go's heap, this memory would allow as much garbage again.
	memory, err := unix.Mmap(-1, 0, maxHeld*chunks.Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("allocate backup buffer: %w", err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	held := &heldChunks{map[int64][]byte{}, memory}
	holdDue := func(context.Context) error { return t.holdDue(held) }
	holdRest := func(ctx context.Context) error { return t.readUntilUnchanged(ctx, holdDue) }

	err = t.withKeepAlive(func() error {
		// These two steps leave little for the pause.
		if err := t.holdDue(held); err != nil {
			return err
		}
		if err := t.sync(); err != nil {
			return err
		}
		return t.whilePaused(ctx, t.pauseLimit(), holdRest)
	})
	if err != nil && !errors.Is(err, errNextRound) {
		return err
	}
	for index, data := range held.data {
		if err := t.stageOrSend(index, chunks.SumOf(data), data); err != nil {
			return err
		}
	}
	return err
}

// stageRestWhilePaused is the last resort against a writer that is faster than the copy to the local disk.
func (t *transfer) stageRestWhilePaused(ctx context.Context) error {
	stageDue := func(ctx context.Context) error { return t.readDue(ctx, t.stageChunk) }
	stageRest := func(ctx context.Context) error { return t.readUntilUnchanged(ctx, stageDue) }

	return t.withKeepAlive(func() error {
		if err := t.sync(); err != nil { // leaves less for the pause
			return err
		}
		return t.whilePaused(ctx, longPause, stageRest)
	})
}

// readUntilUnchanged repeats its reads until no write has come in between: the kernel also writes during a pause.
func (t *transfer) readUntilUnchanged(ctx context.Context, readDue func(context.Context) error) error {
	if err := t.sync(); err != nil {
		return err
	}
	for {
		if err := t.collect(ctx); err != nil || t.due.count() == 0 {
			return err
		}
		if err := readDue(ctx); err != nil {
			return err
		}
	}
}

// holdDue reads all due chunks, or none if they don't fit.
func (t *transfer) holdDue(held *heldChunks) error {
	needed := t.due.count()
	for index := range held.data {
		needed += 1 - int(t.due[index])
	}

	if needed > maxHeld {
		return errNextRound
	}

	var reads errgroup.Group
	reads.SetLimit(4)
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

// whilePaused runs work while the containers are frozen. When the context of the work ends, they go on at once, also if
// the work hangs in the kernel.
func (t *transfer) whilePaused(ctx context.Context, limit time.Duration, work func(context.Context) error) error {
	began := time.Now()
	freezing, cancel := context.WithTimeout(ctx, longPause)
	defer cancel()

	resume, err := t.disk.Pause(freezing)
	if err != nil {
		return fmt.Errorf("pause processes using the volume: %w", err)
	}

	pause, endPause := context.WithDeadlineCause(ctx, began.Add(limit), errNextRound)
	resumed := make(chan time.Duration)
	context.AfterFunc(pause, func() {
		resume()
		resumed <- time.Since(began)
	})

	if err = work(pause); pause.Err() != nil {
		t.expiredPauses++
	}

	endPause()
	t.longestPause = max(t.longestPause, <-resumed)
	return err
}
