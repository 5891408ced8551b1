package nvml

import (
	"context"
	"errors"
	"time"

	"berth/gpu"
)

// Events calls handle for events of the driver, and once for a device that is lost
// or recovered. Concurrent callers each get a part of the events. Events retries
// while the driver doesn't answer.
func (d *Driver) Events(ctx context.Context, handle func(gpu.Event)) error {
	for {
		events, err := d.waitEvents(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case d.isClosed():
			return errClosed
		}
		for _, event := range events {
			handle(event)
		}
		if err != nil {
			select {
			case <-time.After(d.cfg.WatchInterval):
			case <-d.closed:
			case <-ctx.Done():
			}
		}
	}
}

func (d *Driver) waitEvents(ctx context.Context) ([]gpu.Event, error) {
	if !Detect(d.cfg.Root).Loaded {
		return nil, errNotLoaded
	}
	args := watchArgs{WaitMillis: uint32(d.cfg.WatchInterval.Milliseconds())} // #nosec G115 -- of the order of a second
	var reply watchReply
	err := d.call(ctx, d.watchSlot, methodWatch, args, &reply)
	d.mu.Lock()
	defer d.mu.Unlock()
	for index, f := range reply.Failed {
		d.devices.markFailed(index, f.fault(index))
	}
	return append(reply.Events, d.devices.takeEvents()...), err
}

var errNotLoaded = errors.New("no NVIDIA driver is loaded")
