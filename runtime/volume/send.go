package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"berth/internal/chunks"
	"berth/internal/retry"
	"berth/runtime"
	"berth/runtime/volume/live"
)

// sendPollInterval is how often Send checks whether a volume is still in use.
const sendPollInterval = 250 * time.Millisecond

var errSendEnded = fmt.Errorf("read interrupted by another operation on the volume: %w", runtime.ErrInUse)

// Send implements runtime.Volumes. It streams a volume's image for a backup or a move to another node, leaving out the
// chunks that the receiver has listed in base. A mounted volume can only be sent if pause, which briefly freezes the
// volume's containers, is non-nil.
//
// Send doesn't hold the volume's lock while it waits or reads. Instead, any operation that would change the image
// cancels the Send by calling endSend.
func (v *Volumes) Send(
	ctx context.Context, id string, base *chunks.List, stream io.Writer, pause runtime.Pause,
) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer v.sends.CompareAndDelete(id, &cancel) // unregister, unless a newer Send has replaced this one

	// Wait until the volume can be sent, and then register this Send in place of any earlier one.
	canPause := pause != nil
	var mounted bool
	register := func() (err error) {
		mounted, err = v.checkSendable(ctx, id, canPause)
		if err != nil {
			return err
		}
		v.cancelSend(id)
		v.sends.Store(id, &cancel)
		return nil
	}
	retry.Poll(ctx, sendPollInterval, v.inUseTimeout, func() bool {
		err = v.withVolume(ctx, id, register)
		return !errors.Is(err, runtime.ErrInUse) // true ends the polling
	})
	if err != nil {
		return err
	}

	stream = contextWriter{ctx, stream}
	if mounted {
		err = v.sendMounted(ctx, id, base, stream, pause)
	} else {
		err = v.sendUnmounted(ctx, id, base, stream)
	}

	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkSendable checks that a volume can be sent now, and reports whether it's mounted. It returns ErrInUse if the
// image could change without us noticing: if the volume is mounted and we can't pause its containers, or if its
// filesystem is still active after a lazy unmount.
func (v *Volumes) checkSendable(ctx context.Context, id string, canPause bool) (mounted bool, err error) {
	image, err := v.images.Open(id + imageSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("image file is missing: %w", runtime.ErrNotFound)
	}
	if err != nil {
		return false, err
	}
	defer image.Close()

	mount, err := v.findMount(id)
	if err != nil {
		return false, err
	}
	if mount != nil && canPause {
		return true, nil
	}
	return false, waitUnused(ctx, image, time.Time{}) // a zero deadline checks once without waiting
}

func (v *Volumes) sendUnmounted(ctx context.Context, id string, base *chunks.List, stream io.Writer) error {
	image, err := chunks.OpenImage(v.imagePath(id + imageSuffix))
	if err != nil {
		return err
	}
	return errors.Join(image.Send(ctx, base, stream), image.Close())
}

// sendMounted sends a point-in-time copy of a volume while containers may be writing to it.
func (v *Volumes) sendMounted(
	ctx context.Context, id string, base *chunks.List, stream io.Writer, pause runtime.Pause,
) error {
	image, err := v.images.OpenFile(id+imageSuffix, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()

	disk := live.Disk{
		ID:       id,
		Image:    image.Name(),
		Mount:    v.mountPath(id),
		Pause:    pause,
		Reserve:  func() error { return v.reserveAgain(image) },
		SpareMiB: v.spareMiB,
	}
	return v.live.Send(ctx, disk, base, stream)
}

// endSend cancels any Send of a volume, and stops tracking its writes. It must be called before every mount, resize
// and unmount. It doesn't wait for the network.
func (v *Volumes) endSend(id string) {
	v.cancelSend(id)
	v.live.Forget(id)
}

// cancelSend cancels any Send of a volume. Unlike endSend, it keeps tracking the volume's writes, so that the next Send
// only has to read what has changed.
func (v *Volumes) cancelSend(id string) {
	value, ok := v.sends.LoadAndDelete(id)
	if !ok {
		return
	}
	cancel := *value.(*context.CancelCauseFunc)
	cancel(errSendEnded)
}

// contextWriter refuses to write once ctx is done. After a Send is canceled, the image may change, so the receiver must
// never see the entry that marks the stream as complete.
type contextWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := context.Cause(w.ctx); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}
