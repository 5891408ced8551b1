package live

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/chunks"
)

const (
	maxRounds = 10
	trimPiece = 1024                   // chunks whose space is without a reservation at one time
	quietWait = 250 * time.Millisecond // for a moment without writes, before a pause makes one
)

// errNextRound ends a round that has run out of time or memory.
var errNextRound = errors.New("backup needs another pass")

// transfer is the state of one Send.
type transfer struct {
	*Copier
	disk      Disk
	tracker   *tracker
	image     *chunks.Image
	stream    *chunks.Writer
	keepAlive <-chan time.Time

	due           chunkSet // the chunks that must still be read
	hasMissed     bool
	expiredPauses int
	longestPause  time.Duration
}

func (c *Copier) send(ctx context.Context, disk Disk, h *history, base *chunks.List, to io.Writer) error {
	if err := h.track(disk.Mount); err != nil {
		return err
	}
	image, err := chunks.OpenImage(disk.Image)
	if err != nil {
		return err
	}
	defer func() { _ = image.Close() }()
	t := &transfer{Copier: c, disk: disk, tracker: h.tracker, image: image, keepAlive: time.Tick(chunks.KeepAliveInterval), due: make(chunkSet, image.Chunks)}
	if t.stream, err = chunks.NewWriter(to, base, image.Chunks); err != nil {
		return err
	}
	if err := t.withKeepAlive(func() error { return c.sends.Acquire(ctx, 1) }); err != nil {
		return err
	}
	defer c.sends.Release(1)
	if base.Sum() != h.sum {
		t.due.addAll()
	}
	h.sum = chunks.Sum{} // a failure loses the marks that were taken
	if err := t.sendRounds(ctx); err != nil {
		return err
	}
	h.sum = base.Sum()
	return t.stream.Finish()
}

func (t *transfer) sendRounds(ctx context.Context) error {
	if err := t.withKeepAlive(func() error { return t.trim(ctx) }); err != nil && ctx.Err() == nil {
		t.log.Warn("volume trim didn't finish; the backup may be larger than necessary", "volume", t.disk.ID, "error", err)
	}
	for round := 1; round <= maxRounds && ctx.Err() == nil; round++ {
		err := t.sendRound(ctx)
		if err == nil {
			t.log.Info("finished reading live volume", "volume", t.disk.ID, "rounds", round, "pause", t.longestPause)
		}
		if !errors.Is(err, errNextRound) {
			return err
		}
	}
	return cmp.Or(ctx.Err(), errTooBusy)
}

// sendRound sends the chunks that have changed. After a success, the receiver has the disk at one moment.
func (t *transfer) sendRound(ctx context.Context) error {
	if err := t.withKeepAlive(func() error { return t.syncAndCollect(ctx) }); err != nil {
		return err
	}
	if t.due.count() <= maxDueBeforePause {
		return t.sendRest(ctx)
	}
	defer clear(t.due)
	return cmp.Or(t.image.SendChunks(ctx, t.stream, t.due.all), errNextRound)
}

func (t *transfer) syncAndCollect(ctx context.Context) error {
	if err := t.sync(); err != nil {
		return err
	}
	briefly, cancel := context.WithTimeoutCause(ctx, quietWait, errNextRound)
	defer cancel()
	if err := t.collect(briefly); !errors.Is(err, errNextRound) {
		return err
	}
	return t.whilePaused(ctx, t.collect)
}

// collect makes the marked chunks due, waits until their writes are in the image, and checks that no write was missed.
func (t *transfer) collect(ctx context.Context) error {
	t.tracker.takeMarks(t.due)
	isMissed, err := t.tracker.waitForWrites(ctx)
	switch {
	case isMissed && t.hasMissed:
		return errMissed
	case isMissed:
		t.log.Warn("missed some volume writes; rereading the entire volume", "volume", t.disk.ID)
		t.hasMissed = true
		t.due.addAll()
	}
	return err
}

func (t *transfer) sync() error { return t.tracker.withMount(t.disk.Mount, unix.Syncfs) }

// trim keeps deleted files out of the backup.
func (t *transfer) trim(ctx context.Context) error {
	err := t.sync() // frees the blocks of files that were just deleted
	for first := int64(0); first < t.tracker.chunks && err == nil; first += trimPiece {
		err = t.tracker.withMount(t.disk.Mount, func(dir int) error {
			return errors.Join(trimChunks(dir, first, trimPiece), t.disk.Reserve(), ctx.Err())
		})
	}
	return err
}

// withKeepAlive runs work that doesn't write to the stream. The work never waits for the network.
func (t *transfer) withKeepAlive(work func() error) error {
	result := make(chan error, 1)
	go func() { result <- work() }()
	for {
		select {
		case err := <-result:
			return err
		case <-t.keepAlive:
			_ = t.stream.KeepAlive() // a broken stream ends the context of the work
		}
	}
}
