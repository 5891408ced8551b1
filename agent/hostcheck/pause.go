package hostcheck

import (
	"context"
	"fmt"

	"berth/runtime"
)

// Pause freezes a container for a backup of its disk. resume must be called once; on a full disk the container stays frozen.
func (d *Disk) Pause(ctx context.Context, id string) (resume func(), err error) {
	d.freezeMu.Lock()
	defer d.freezeMu.Unlock()

	if d.pauseOf(id) != nil {
		return nil, fmt.Errorf("container is already paused for another backup: %w", runtime.ErrInUse)
	}

	d.mu.Lock()
	d.paused[id] = make(chan struct{})
	d.mu.Unlock()

	if err := d.cfg.Freeze(ctx, id, true); err != nil {
		d.endPause(ctx, id)
		return nil, err
	}

	return func() {
		d.freezeMu.Lock()
		defer d.freezeMu.Unlock()
		d.endPause(ctx, id)
	}, nil
}

// endPause thaws even after the end of ctx. After a failure, Run tries again. The caller holds freezeMu.
func (d *Disk) endPause(ctx context.Context, id string) {
	d.thawed[id] = !d.IsFull() && d.cfg.Freeze(context.WithoutCancel(ctx), id, false) == nil
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.paused[id])
	delete(d.paused, id)
}

// WaitUntilResumed waits for the end of a container's present pause.
func (d *Disk) WaitUntilResumed(ctx context.Context, id string) error {
	if ended := d.pauseOf(id); ended != nil {
		select {
		case <-ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (d *Disk) pauseOf(id string) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.paused[id]
}
