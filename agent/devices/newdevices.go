package devices

import (
	"context"
	"fmt"
	"strings"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/retry"
	"berth/gpu"
)

// verifyRetryDelay is the time between two attempts to test new GPUs while no container can start.
const verifyRetryDelay = time.Minute

// whileVerifying is the message of a device that runs can't use during its test.
const whileVerifying = "the GPU is being tested, which takes less than a minute without a load: runs can start afterwards"

// mustVerify reports whether a device needs a test before its next run: because the device is new or repaired, or
// because the driver is new.
func (t *tester) mustVerify(device, driver string) bool {
	return t.m.cfg.VerifyNewGPUs && t.m.cfg.Verifier != nil && t.m.host.Checkpoint.Health(device).VerifiedDriver != driver
}

// plan keeps runs off free devices that need a test, and starts the test. plan also unblocks devices that still wait
// for a test only because a crash of the daemon has interrupted the test.
func (t *tester) plan(inventory *gpu.Inventory) {
	if !t.busy.TryLock() {
		return // a test is running, and updates the health itself
	}
	defer t.busy.Unlock()
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		isAwaited, why := t.mustVerify(d.UUID, inventory.DriverVersion) && t.whyNotTestable(d) == "", ""
		if isAwaited {
			why = whileVerifying
			retry.Notify(t.wake)
		}
		if isAwaited != t.m.host.Checkpoint.Health(d.UUID).IsAwaitingVerification() {
			t.m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.AwaitVerification(why) })
		}
	}
}

// run tests the devices that wait for a test, until ctx ends.
func (t *tester) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}
		if t.m.host.Runs.WaitUntilSynced(ctx) != nil { // a device may belong to a container that isn't known yet
			retry.Notify(t.wake)
			continue
		}
		t.busy.Lock() // waits for the end of plan
		inventory := t.m.inventory.Load()
		var waiting []string
		for i := range inventory.Devices {
			if d := &inventory.Devices[i]; t.m.host.Checkpoint.Health(d.UUID).IsAwaitingVerification() && t.whyNotTestable(d) == "" {
				waiting = append(waiting, d.UUID)
			}
		}
		_, err := t.testDevices(ctx, inventory.DriverVersion, waiting, 0)
		t.busy.Unlock()
		if err != nil {
			t.m.warn("new GPUs can't be tested, so no run starts on them; it will be tried again", fmt.Errorf("%s: %w", strings.Join(waiting, ", "), err))
			retry.Sleep(ctx, verifyRetryDelay, nil)
		}
	}
}
