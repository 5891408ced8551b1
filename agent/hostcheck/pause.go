package hostcheck

import (
	"context"
	"fmt"

	"berth/runtime"
)

// Pause freezes a container so that its volume can be backed up. The caller must call resume exactly once. If the
// node's disk is full at that point, the container stays frozen until there's space again.
func (d *Disk) Pause(ctx context.Context, id string) (resume func(), err error) {
	d.freezeMu.Lock()
	defer d.freezeMu.Unlock()

	if d.paused[id] {
		return nil, fmt.Errorf("container is already paused for another backup: %w", runtime.ErrInUse)
	}

	d.paused[id] = true
	if err := d.cfg.Freeze(ctx, id, true /* freeze */); err != nil {
		d.endPause(ctx, id)
		return nil, err
	}

	return func() {
		d.freezeMu.Lock()
		defer d.freezeMu.Unlock()
		d.endPause(ctx, id)
	}, nil
}

// endPause ends a container's pause and thaws it, unless the disk is full. It does so even if ctx is done. The caller
// must hold d.freezeMu.
func (d *Disk) endPause(ctx context.Context, id string) {
	thawed := false
	if !d.IsFull() {
		err := d.cfg.Freeze(context.WithoutCancel(ctx), id, false /* freeze */)
		thawed = err == nil // if thawing failed, Run retries it
	}
	d.thawed[id] = thawed
	delete(d.paused, id)
}
