package nvml

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"berth/gpu"
)

// Inventory lists the devices in the driver's order, with each GPU followed by its partitions (MIG devices). Devices
// that the driver has lost contact with stay in the list.
func (d *Driver) Inventory(ctx context.Context) (gpu.Inventory, error) {
	if err := ctx.Err(); err != nil {
		return gpu.Inventory{}, err
	}

	inventory := noDriver()
	if Detect(d.cfg.Root).Loaded {
		var err error
		inventory, err = d.listDevices(ctx)
		if err != nil {
			return gpu.Inventory{}, err
		}
	}

	inventory.Select(d.cfg.Include, d.cfg.Exclude) // marks the other devices as unusable
	return inventory, nil
}

// listDevices returns all devices that the driver lists now or has listed before. If the driver doesn't answer within
// answerWait, listDevices returns the previous list and lets the listing continue in the background.
func (d *Driver) listDevices(ctx context.Context) (gpu.Inventory, error) {
	listed, err := d.startListing()
	if err != nil {
		return gpu.Inventory{}, err
	}

	wait, _ := d.answerWait()
	select {
	case <-listed:
	case <-time.After(wait):
	case <-d.closed:
		return gpu.Inventory{}, errClosed
	case <-ctx.Done():
		return gpu.Inventory{}, ctx.Err()
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	// The listing may be stuck because the whole driver has hung. If so, this sets the driver's fault.
	d.judgeHungGPUs()

	// Until there is a first list, return errStarting, which makes the whole node wait. Don't make it wait for a driver
	// that has failed, or for a slow one, which can take many minutes. In those cases, only the GPUs are unusable.
	if !d.devices.listed && !d.devices.hasDriverFault() && !d.isSlow() {
		return gpu.Inventory{}, errStarting
	}
	return d.devices.inventory(Detect(d.cfg.Root).Version), nil
}

// startListing runs updateDevices in the background, unless it's already running. The returned channel is closed when
// it finishes.
func (d *Driver) startListing() (<-chan struct{}, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.isClosed() {
		return nil, errClosed
	}
	if d.listing != nil {
		return d.listing, nil
	}

	listed := make(chan struct{})
	d.listing = listed
	d.slow.listingStart = time.Now()
	d.calls.Go(func() {
		d.updateDevices()

		d.mu.Lock()
		defer d.mu.Unlock()
		d.listing = nil
		close(listed)
	})
	return listed, nil
}

// updateDevices gets the device list from the child, the separate process that calls NVML, and stores it. It also
// starts any probes of failed GPUs that are due.
func (d *Driver) updateDevices() {
	select {
	case d.callSlot <- struct{}{}:
		defer func() { <-d.callSlot }()
	case <-d.closed:
		return
	}

	for {
		renumbered := d.requestList()
		if !renumbered {
			return
		}
	}
}

// requestList makes one attempt to update the device list. renumbered is true if it has to be called again. The child
// skips failed GPUs by index, so if the indexes may have shifted, a new child has to list the devices.
func (d *Driver) requestList() (renumbered bool) {
	c, result, err := d.request(methodInventory, nil)
	var reply inventoryReply
	if err == nil {
		err = json.Unmarshal(result, &reply)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if err != nil && !errors.Is(err, gpu.ErrResetting) { // during a reset, just keep the previous list
		d.judgeListError(c, err)
	}

	// If c, the child that answered, has since been replaced, its answer is out of date.
	if err == nil && c == d.child {
		c.listed = true
		if renumbered = d.devices.update(&reply); renumbered {
			d.replaceChild()
			return true
		}
		d.clearDriverFault(c)
		d.saveKnown()
	}

	d.startProbes()
	return false
}

// errStarting is returned while the driver is listing the devices for the first time. Its message must not contain
// numbers that change over time, because the node reports every new message to the cluster.
var errStarting = fmt.Errorf("%w, which takes a few seconds per GPU. "+
	"To speed this up, enable persistence mode: systemctl enable --now nvidia-persistenced", gpu.ErrStarting)

var slowStartText = withKernelLogAdvice("driver is initializing GPUs very slowly; this may take many minutes")
