package live

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
)

// This file holds the main loop of a live backup, which reads a disk in 1 MiB chunks while the workload (the "writer")
// keeps changing it. A changed chunk goes through these states:
//  1. Marked: the tracker has seen a write to it.
//  2. Due: a round has collected the mark, so the chunk has to be read.
//  3. Staged: it has been copied to the "stage", a temporary file on the local disk. If the stage is full, the chunk
//     is sent right away instead.
//  4. Sent to the receiver.
//
// Another write marks the chunk again. Rounds repeat until few chunks are due. Then the containers are paused to read
// the rest, and finally the staged chunks are sent.

const (
	// maxRounds is the number of rounds after which a backup gives up on catching up with the writer.
	maxRounds = 10

	// trimPiece is the number of chunks to trim at a time. Trimming releases disk space that's reserved for the volume,
	// so this limits how much of the reservation is missing at any moment.
	trimPiece = 1024

	// quietWait is how long to wait for a moment with no writes in flight, before forcing one with a pause.
	quietWait = 250 * time.Millisecond

	// firstRoundStagingMiB limits how much the first round stages. Most of a large volume doesn't change during a
	// backup, so it isn't worth writing to the local disk a second time.
	firstRoundStagingMiB = 1024

	// roundsBeforeLongPause is the number of rounds after which we assume that the writer is faster than the local
	// disk, and resort to a long pause.
	roundsBeforeLongPause = 5
)

// errNextRound ends a round that has run out of time, memory or staging space. stageChunk also returns it to say that
// the stage is full, which doesn't end the round if the caller can send the chunk instead.
var errNextRound = errors.New("backup needs another pass")

// transfer is the state of one Send.
type transfer struct {
	*Copier
	disk      Disk
	tracker   *tracker
	image     *chunks.Image
	stream    *chunks.Writer
	received  *chunks.List     // the receiver's chunks, kept up to date by stream
	stage     *stage           // chunks that have been read but not yet sent
	keepAlive <-chan time.Time // ticks when it's time to send a keepalive on stream

	round         int      // starts at 1
	due           chunkSet // chunks that still have to be read
	overflowed    bool     // whether the last pass over the due chunks ran out of staging space
	sentMiB       int64    // not counting chunks of zeros
	missedWrites  bool     // whether the tracker has missed writes during this Send
	expiredPauses int      // number of pauses that hit their time limit
	longestPause  time.Duration
}

// send does the work of Send. base lists the chunks that the receiver already has. h holds the disk's tracker, and the
// checksum of its last completed backup. The caller must own h (see takeOver).
func (c *Copier) send(ctx context.Context, disk Disk, h *history, base *chunks.List, to io.Writer) error {
	if err := h.track(disk.Mount); err != nil {
		return err
	}

	image, err := chunks.OpenImage(disk.Image)
	if err != nil {
		return err
	}
	defer func() { _ = image.Close() }()

	stream, err := chunks.NewWriter(to, base, image.Chunks)
	if err != nil {
		return err
	}

	stage := c.staging.newStage(filepath.Dir(disk.Image), disk.SpareMiB, h.cancel)
	defer stage.close()

	t := &transfer{
		Copier:    c,
		disk:      disk,
		tracker:   h.tracker,
		image:     image,
		stream:    stream,
		received:  base,
		stage:     stage,
		keepAlive: time.Tick(chunks.KeepAliveInterval),
		due:       make(chunkSet, image.Chunks),
	}

	// Wait for a turn, since c.sends limits the number of concurrent backups.
	if err := t.withKeepAlive(func() error { return c.sends.Acquire(ctx, 1) }); err != nil {
		return err
	}
	defer c.sends.Release(1)

	// The tracker's marks show what has changed since the last completed backup. If the receiver has anything other
	// than that backup, they don't help, and every chunk must be read.
	if base.Sum() != h.sum {
		t.due.addAll()
	}

	// Reading clears the marks, so if this backup fails, the next one must read everything.
	h.sum = chunks.Sum{}
	if err := t.readRounds(ctx); err != nil {
		return err
	}

	// The disk has been captured. All that's left is to send what was staged.
	if err := t.stream.Captured(); err != nil {
		return err
	}
	if err := t.sendStaged(func(int64) bool { return true }); err != nil {
		return err
	}

	// The stream has updated base with every chunk it sent, so base now describes this backup.
	h.sum = base.Sum()
	return t.stream.Finish()
}

// readRounds reads the disk in rounds, until the received and staged chunks add up to a point-in-time copy.
func (t *transfer) readRounds(ctx context.Context) error {
	t.tryTrim(ctx)

	for t.round = 1; t.round <= maxRounds && ctx.Err() == nil; t.round++ {
		err := t.readRound(ctx)
		if errors.Is(err, errNextRound) {
			continue
		}
		if err != nil {
			return err
		}

		t.log.Info("finished reading live volume", "volume", t.disk.ID, "rounds", t.round, "pause", t.longestPause)
		return nil
	}

	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case t.overflowed:
		return errNoStaging
	}
	return errTooBusy
}

// readRound reads the chunks that have changed. It returns nil if it has caught up with the writer, and errNextRound if
// another round is needed.
func (t *transfer) readRound(ctx context.Context) error {
	collect := func() error { return t.syncAndCollect(ctx) }
	if err := t.withKeepAlive(collect); err != nil {
		return err
	}

	// If few enough chunks are left, try to finish with a short pause.
	if t.due.count() <= maxDueBeforePause {
		return t.readRest(ctx)
	}

	// Trim again, so that we don't copy files that were deleted during earlier rounds, such as a job's old checkpoints.
	if t.round > 1 {
		t.tryTrim(ctx)
		if err := t.withKeepAlive(collect); err != nil {
			return err
		}
	}

	if t.overflowed { // the previous round filled the stage
		if err := t.freeStage(); err != nil {
			return err
		}
		t.overflowed = false
	}

	// Copy the due chunks while the writer keeps running. This sets t.overflowed again if the stage fills up.
	if err := t.readDue(ctx, t.stageOrSend); err != nil {
		return err
	}

	// If the writer is still ahead after many rounds, and the stage isn't full, try to finish with a long pause.
	if t.round > roundsBeforeLongPause && !t.overflowed {
		return t.stageRestWhilePaused(ctx)
	}
	return errNextRound
}

// freeStage sends the staged chunks that have stopped changing, to make space for those that haven't. It gives up with
// errNoStaging if the backup has already used too much of the network.
func (t *transfer) freeStage() error {
	// Estimate the size of the volume's data. Each chunk is 1 MiB.
	dataMiB := t.stage.usedMiB()
	for range t.received.All() {
		dataMiB++
	}

	// Keep the traffic within three times the data. Another round could send all of it once more, so stop at twice.
	if t.sentMiB >= 2*dataMiB && t.sentMiB > 0 {
		return errNoStaging
	}

	notDueAgain := func(index int64) bool { return t.due[index] == 0 }
	return t.sendStaged(notDueAgain)
}

// readDue passes the due chunks to put. A chunk stays due unless put succeeds.
func (t *transfer) readDue(ctx context.Context, put func(index int64, sum chunks.Sum, data []byte) error) error {
	// Leave chunks that have been written again to the next round, which has to read them anyway. Otherwise, a slow
	// round would chase the writer through the whole disk.
	dueAndUnmarked := func(yield func(int64) bool) {
		for index := range t.due.all {
			if !t.tracker.isMarked(index) && !yield(index) {
				return
			}
		}
	}

	return t.image.Scan(ctx, dueAndUnmarked, func(index int64, sum chunks.Sum, data []byte) error {
		if err := put(index, sum, data); err != nil {
			return err
		}
		t.due[index] = 0
		return nil
	})
}

// stageChunk saves a chunk for sendStaged, unless the receiver already has it. It returns errNextRound if the stage is
// full.
func (t *transfer) stageChunk(index int64, sum chunks.Sum, data []byte) error {
	t.stage.remove(index) // drop any older version of the chunk
	if t.received.Get(index) == sum {
		return nil
	}

	canStage := t.round > 1 || t.stage.usedMiB() < firstRoundStagingMiB
	if canStage {
		err := t.stage.put(index, sum, data)
		if !errors.Is(err, errStageFull) {
			return err
		}
	}

	t.overflowed = true
	return errNextRound
}

// stageOrSend stages a chunk, or sends it if the stage is full. It can block on the network, so it must not be called
// during a pause.
func (t *transfer) stageOrSend(index int64, sum chunks.Sum, data []byte) error {
	// Staging doesn't write to the stream, so send a keepalive if it's time for one.
	select {
	case <-t.keepAlive:
		if err := t.stream.KeepAlive(); err != nil {
			return err
		}
	default:
	}

	err := t.stageChunk(index, sum, data)
	if stageIsFull := errors.Is(err, errNextRound); stageIsFull {
		return t.sendChunk(index, sum, data)
	}
	return err
}

// sendStaged sends the selected chunks of the stage, and removes them from it.
func (t *transfer) sendStaged(selected func(index int64) bool) error {
	buffer := make([]byte, chunks.Size)
	for _, index := range t.stage.indexes() {
		if !selected(index) {
			continue
		}

		sum, err := t.stage.read(index, buffer)
		if err != nil {
			return err
		}
		if err := t.sendChunk(index, sum, buffer); err != nil {
			return err
		}
		t.stage.remove(index)
	}
	return nil
}

func (t *transfer) sendChunk(index int64, sum chunks.Sum, data []byte) error {
	if sum != (chunks.Sum{}) { // the zero Sum stands for a chunk of zeros
		t.sentMiB++
	}
	return t.stream.Put(index, sum, data)
}

// syncAndCollect flushes the filesystem and calls collect, which needs a moment with no writes in flight. If there's no
// such moment within quietWait, syncAndCollect pauses the containers to force one.
func (t *transfer) syncAndCollect(ctx context.Context) error {
	if err := t.sync(); err != nil {
		return err
	}

	quietCtx, cancel := context.WithTimeoutCause(ctx, quietWait, errNextRound)
	defer cancel()
	err := t.collect(quietCtx)
	if timedOut := errors.Is(err, errNextRound); timedOut {
		return t.whilePaused(ctx, t.pauseLimit(), t.collect)
	}
	return err
}

// collect adds the marked chunks to t.due, and waits until their writes have reached the image. If the tracker has
// missed a write, every chunk becomes due. If that happens twice, collect returns errMissed.
func (t *transfer) collect(ctx context.Context) error {
	t.tracker.takeMarks(t.due)
	missed, err := t.tracker.waitForWrites(ctx)
	if err != nil {
		return err
	}
	if !missed {
		return nil
	}

	if t.missedWrites {
		return errMissed
	}
	t.log.Warn("missed some volume writes; rereading the entire volume", "volume", t.disk.ID)
	t.missedWrites = true
	t.due.addAll()
	return nil
}

// sync flushes the volume's filesystem to its image.
func (t *transfer) sync() error { return t.tracker.withMount(t.disk.Mount, unix.Syncfs) }

// tryTrim calls trim, and only logs a failure. An untrimmed backup is larger, but still correct.
func (t *transfer) tryTrim(ctx context.Context) {
	err := t.withKeepAlive(func() error { return t.trim(ctx) })
	if err != nil && ctx.Err() == nil {
		t.log.Warn("volume trim didn't finish; the backup may be larger than necessary",
			"volume", t.disk.ID, "error", err)
	}
}

// trim discards the filesystem's free space, to keep deleted files out of the backup.
func (t *transfer) trim(ctx context.Context) error {
	// The blocks of recently deleted files only become free after a sync.
	if err := t.sync(); err != nil {
		return err
	}

	for first := int64(0); first < t.tracker.chunks; first += trimPiece {
		err := t.tracker.withMount(t.disk.Mount, func(dir int) error {
			trimErr := trimChunks(dir, first, trimPiece)
			reserveErr := t.disk.Reserve() // even a failed trim may have released space
			return errors.Join(trimErr, reserveErr, ctx.Err())
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withKeepAlive sends keepalives on the stream while work runs. work runs in its own goroutine, so it never waits for
// the network. It must not write to the stream.
func (t *transfer) withKeepAlive(work func() error) error {
	result := make(chan error, 1)
	go func() { result <- work() }()
	for {
		select {
		case err := <-result:
			return err
		case <-t.keepAlive:
			_ = t.stream.KeepAlive() // a broken stream cancels the work's context
		}
	}
}
