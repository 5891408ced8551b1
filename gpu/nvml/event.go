package nvml

import (
	"context"
	"errors"
	"time"

	"berth/gpu"
	"berth/gpu/plausible"
)

// maxBatchesPerTick limits how many batches of NVML events are handled per WatchInterval. During an error storm,
// further events queue up in the driver and get merged.
const maxBatchesPerTick = 10

// Events calls handle for each event from NVML or the kernel log, and once whenever a device is lost or recovers. It
// keeps retrying while the driver is unresponsive. Concurrent callers each get only some of the events.
func (d *Driver) Events(ctx context.Context, handle func(gpu.Event)) error {
	log := &logSource{driver: d, warned: map[string]bool{}}
	readsLog := d.kernelLogMu.TryLock() // only one caller reads the kernel log
	log.disabled = !readsLog
	if readsLog {
		defer d.kernelLogMu.Unlock()
		defer log.close()
	}

	batches := make(chan []gpu.Event)
	merger := newMerger()
	go d.sendEvents(ctx, batches)
	ticker := time.NewTicker(d.cfg.WatchInterval)
	defer ticker.Stop()

	// Each iteration merges the latest batch from NVML, if any, with what's new in the kernel log. Then it waits for
	// another batch or the next tick.
	var fromNVML []gpu.Event
	batchesThisTick := 0
	for {
		devices := d.copyDevices()
		fromLog := log.read(devices)
		for _, event := range merger.merge(fromLog, fromNVML, &devices.Inventory, time.Now()) {
			handle(event)
		}
		log.commit() // saves the log position, so that these events aren't repeated after a restart

		source := batches
		batchesThisTick++ // counts the batch that the select below may receive
		if batchesThisTick > maxBatchesPerTick {
			source = nil // take no more batches until the next tick
		}

		select {
		case batch, ok := <-source:
			if !ok {
				if err := ctx.Err(); err != nil {
					return err
				}
				return errClosed
			}
			fromNVML = batch
		case <-ticker.C:
			fromNVML = nil
			batchesThisTick = 0
		}
	}
}

// sendEvents sends NVML's events to batches until ctx is done or the Driver is closed, and then closes the channel.
func (d *Driver) sendEvents(ctx context.Context, batches chan<- []gpu.Event) {
	defer close(batches)
	for {
		events, err := d.waitEvents(ctx)
		if ctx.Err() != nil || d.isClosed() {
			return
		}

		if len(events) > 0 {
			batches <- events
		}

		// After an error, pause before trying again.
		if err != nil {
			select {
			case <-time.After(d.cfg.WatchInterval):
			case <-d.closed:
			case <-ctx.Done():
			}
		}
	}
}

// waitEvents waits up to WatchInterval for events from NVML, and adds the queued events for lost and recovered devices.
// It may return events together with an error.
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
	return append(plausible.Events(reply.Events), d.devices.takeEvents()...), err
}

var errNotLoaded = errors.New("NVIDIA driver isn't loaded")
