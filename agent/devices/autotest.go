package devices

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
)

// This file decides when to run berth's GPU test automatically. There are two kinds of automatic tests:
//
//   - A requested test happens before the device's next run. It follows a reboot, a driver reload, a fault that has
//     cleared, a run that failed quickly, or a request from the cluster.
//   - A retest repeats a test that found a problem, with exponential backoff, while the device is idle.
//
// teststate.go defines a device's states.

const (
	// planInterval is how often the tester checks whether a device has become free or a retest is due.
	planInterval = 10 * time.Second

	// The delay before a retest doubles from minRetestDelay up to maxRetestDelay.
	minRetestDelay = 30 * time.Second
	maxRetestDelay = time.Hour
)

// run tests the devices that need it until ctx is done.
func (t *tester) run(ctx context.Context) {
	for t.isAutomatic() && ctx.Err() == nil {
		// Until the agent knows its runs, a device that looks free may belong to a container.
		if err := t.m.host.Runs.WaitUntilSynced(ctx); err != nil {
			continue
		}

		if tested := t.testNext(ctx); !tested {
			retry.Sleep(ctx, planInterval, t.wake)
		}
	}
}

// testNext runs one automatic test, and reports whether it tested any device.
func (t *tester) testNext(ctx context.Context) bool {
	inventory := t.m.inventory.Load()
	if inventory == nil {
		return false
	}

	for i := range inventory.Devices {
		t.refresh(inventory.Devices[i].UUID)
	}

	if err := t.lock(ctx); err != nil {
		return false
	}
	defer t.unlock()

	devices := t.chooseDevices()
	if len(devices) > 0 {
		// Check for faults, and choose again. After a boot, the NVSwitch fabric may not be ready yet, and the test
		// would blame the GPUs for that.
		t.m.checkFreshSamples(ctx, inventory, func(device string) bool { return slices.Contains(devices, device) })
		devices = t.chooseDevices()
	}

	results, err := t.testDevices(ctx, devices, 0 /* no stress test */)
	if err != nil && ctx.Err() == nil {
		t.giveUp(devices, err)
	}
	return len(results) > 0
}

// chooseDevices returns every device that's due for a requested test. If there are none, it returns the devices for one
// retest.
func (t *tester) chooseDevices() []string {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.configured {
		return nil
	}

	var requested, retest []string
	for _, d := range t.m.inventory.Load().Devices {
		health := t.m.host.Checkpoint.Health(d.UUID)
		if t.stateOf(d.UUID).delaysRuns() {
			requested = append(requested, d.UUID)
			continue
		}

		// Only one retest runs now, but call planRetest for every device, because it also starts their delays.
		devices := t.planRetest(d.UUID, &health)
		if retest == nil {
			retest = devices
		}
	}

	if len(requested) > 0 {
		return requested
	}
	return retest
}

// planRetest starts the retest delay for a device whose last test found a problem. Once the delay is over, it returns
// the devices to test. That's normally the device alone, so that no other GPU affects the result. If copies to another
// GPU failed, it's the two of them. The caller must hold t.mu.
func (t *tester) planRetest(device string, h *checkpoint.DeviceHealth) []string {
	foundProblem := h.HealthCheck != (gpu.Fault{}) || len(h.Notices[checkpoint.TestNotices]) > 0
	if !foundProblem {
		return nil
	}

	now := t.m.host.Boottime()
	delay := t.retests[device]
	if !delay.hasStarted() {
		delay.start(now)
		t.retests[device] = delay
	}
	if now < delay.until || !t.isIdle(device) {
		return nil
	}

	peers := t.m.filterListed(h.Test.FailedPeers) // only those that the node still has
	if len(peers) == 0 {
		return []string{device}
	}
	if i := slices.IndexFunc(peers, t.isIdle); i >= 0 {
		return []string{device, peers[i]}
	}
	return nil // wait until one of the peers is idle
}

// giveUp pauses automatic tests after one that couldn't run. Runs may use the devices in the meantime, because the
// error says nothing about them. A device that failed an earlier test stays out of service.
func (t *tester) giveUp(devices []string, err error) {
	t.m.warn("failed to run GPU health check; will retry", fmt.Errorf("%s: %w", strings.Join(devices, ", "), err))

	t.mu.Lock()
	t.pause.start(t.m.host.Boottime())
	t.mu.Unlock()

	for _, device := range devices {
		t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) { setUntested(h, err.Error()) })
	}
}

// setUntested adds a notice that the test couldn't run, unless an earlier test found a problem with the device.
func setUntested(h *checkpoint.DeviceHealth, cause string) {
	if h.HealthCheck == (gpu.Fault{}) && !h.HasTestNotice(gpu.ReasonSlow) {
		h.SetNotices(checkpoint.TestNotices, gpu.Notice{
			Reason: gpu.ReasonUntested,
			Text:   message.New("GPU is schedulable, but its health check couldn't run: %s", cause),
		})
	}
}

// checkingFault is the fault that keeps runs off a device until its test has finished.
var checkingFault = gpu.Fault{
	Reason: gpu.ReasonChecking,
	Text: message.New("GPU health check in progress").
		Advise("Runs can start once the check finishes, usually within seconds (load tests take longer)"),
}

// backoff is a delay that doubles with each use.
type backoff struct {
	count int
	// until is when the current delay ends, on the boot clock. It's zero if no delay has started.
	until time.Duration
}

func (b backoff) hasStarted() bool { return b.until != 0 }

// start starts the next delay.
func (b *backoff) start(now time.Duration) {
	const maxDoublings = 10 // keeps the shift from overflowing
	delay := minRetestDelay << min(b.count, maxDoublings)
	b.until = now + min(delay, maxRetestDelay)
	b.count++
}

func (t *tester) isAutomatic() bool {
	return t.m.cfg.TestsAutomatically && t.m.cfg.HealthChecker != nil
}

// setDriver records the ID of the current boot and driver load, and suspends tests until resume is called.
func (t *tester) setDriver(driverLoadID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.driverLoadID = driverLoadID
	t.configured = false
}

// resume lets tests start again, once the container runtime knows about the devices.
func (t *tester) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.configured = true
	retry.Notify(t.wake)
}

// refresh recomputes whether a device is waiting for a test.
func (t *tester) refresh(device string) {
	// Even an empty change is enough, because updateHealth wraps it in withTests.
	t.m.updateHealth(device, func(*checkpoint.DeviceHealth) {})
}

// withTests wraps a function that changes a device's health. The wrapper also requests a test if a fault has cleared or
// the cluster has asked for one, and updates AwaitedTest, the fault that keeps runs off a device until it's tested. The
// caller must hold t.mu until the wrapper has run.
func (t *tester) withTests(device string, change func(*checkpoint.DeviceHealth)) func(*checkpoint.DeviceHealth) {
	facts := t.factsOf(device)
	order, hasOrder := t.orders[device]
	return func(h *checkpoint.DeviceHealth) {
		hadFault := h.HasHardwareFault()
		change(h)
		if hadFault && !h.HasHardwareFault() {
			h.RequestTest()
		}

		// A test order is the cluster's request for a test. Apply each one once, after its delay has passed.
		isNewOrder := hasOrder && order.epoch != h.Test.Order
		if isNewOrder && order.at <= t.m.host.Boottime() {
			h.Test.Order = order.epoch
			h.RequestTest()
		}

		// A device that's waiting for a test shows as being checked, unless it has a real fault to show.
		h.AwaitedTest = gpu.Fault{}
		if facts.state(h).delaysRuns() && h.WorstFault() == (gpu.Fault{}) {
			h.AwaitedTest = checkingFault
		}
	}
}

// AwaitsTest returns a status message if a run has to wait for one of its devices to be tested, and "" otherwise.
func (m *Manager) AwaitsTest(devices []model.DeviceAllocation) string {
	t := &m.tester
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, a := range devices {
		if d := m.findDevice(a.UUID); d != nil && t.stateOf(a.UUID).delaysRuns() {
			retry.Notify(t.wake)
			return "waiting for a health check on " + d.NameOn(m.host.Name)
		}
	}
	return ""
}
