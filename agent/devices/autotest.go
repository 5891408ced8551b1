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

// A device is tested automatically before its next run: after a boot, a load of the driver, the end of a fault, a run
// that has failed quickly, or an order of the cluster. These tests are called requested. A test that has found a problem
// is also repeated, after growing delays, while the device is idle. teststate.go has the states of a device.

const (
	// planInterval is the time between two checks whether a device has become free or a delay has ended.
	planInterval = 10 * time.Second
	// The delay before the repetition of a test doubles from minRetestDelay to maxRetestDelay.
	minRetestDelay = 30 * time.Second
	maxRetestDelay = time.Hour
)

// run tests the devices that need a test, until ctx ends.
func (t *tester) run(ctx context.Context) {
	for t.isAutomatic() && ctx.Err() == nil {
		if t.m.host.Runs.WaitUntilSynced(ctx) != nil { // a device may belong to a container that isn't known yet
			continue
		}
		if !t.testNext(ctx) {
			retry.Sleep(ctx, planInterval, t.wake)
		}
	}
}

// testNext runs one automatic test. The result is false if no device was tested.
func (t *tester) testNext(ctx context.Context) bool {
	inventory := t.m.inventory.Load()
	if inventory == nil {
		return false
	}

	for i := range inventory.Devices {
		t.refresh(inventory.Devices[i].UUID)
	}

	if t.lock(ctx) != nil {
		return false
	}
	defer t.unlock()

	devices := t.chooseDevices()
	// Check for faults, and choose again: after a boot, the switches between the GPUs (the fabric) may not be ready yet,
	// and the test would blame the GPUs for that.
	if len(devices) > 0 {
		t.m.checkFreshSamples(ctx, inventory, func(device string) bool { return slices.Contains(devices, device) })
		devices = t.chooseDevices()
	}

	results, err := t.testDevices(ctx, devices, 0)
	if err != nil && ctx.Err() == nil {
		t.giveUp(devices, err)
	}
	return len(results) > 0
}

// chooseDevices returns all devices whose test is requested, or else the devices of one repeated test.
func (t *tester) chooseDevices() (requested []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.configured {
		return nil
	}

	var repeated []string
	for _, d := range t.m.inventory.Load().Devices {
		health := t.m.host.Checkpoint.Health(d.UUID)
		if t.stateOf(d.UUID).delaysRuns() {
			requested = append(requested, d.UUID)
		} else if devices := t.planRetest(d.UUID, &health); repeated == nil {
			repeated = devices
		}
	}

	if len(requested) > 0 {
		return requested
	}
	return repeated
}

// planRetest begins the delay of a device whose latest test has found something. After the delay, planRetest returns the
// devices of the next test: the device alone, so that no other GPU affects the result, or together with a GPU to which
// its copies have failed. The caller holds t.mu.
func (t *tester) planRetest(device string, h *checkpoint.DeviceHealth) []string {
	if h.HealthCheck == (gpu.Fault{}) && len(h.Notices[checkpoint.TestNotices]) == 0 {
		return nil
	}

	delay, now := t.retests[device], t.m.host.Boottime()
	if delay.until == 0 {
		delay.begin(now)
		t.retests[device] = delay
	}

	if now < delay.until || !t.isIdle(device) {
		return nil
	}

	peers := t.m.listedOf(h.Test.FailedPeers)
	if i := slices.IndexFunc(peers, t.isIdle); i >= 0 {
		return []string{device, peers[i]}
	} else if len(peers) > 0 {
		return nil
	}
	return []string{device}
}

// giveUp lets runs use devices whose test couldn't run, because this error says nothing about the devices. A device that
// has failed an earlier test stays out of use.
func (t *tester) giveUp(devices []string, err error) {
	t.m.warn("failed to run GPU health check; will retry", fmt.Errorf("%s: %w", strings.Join(devices, ", "), err))
	t.mu.Lock()
	t.pause.begin(t.m.host.Boottime())
	t.mu.Unlock()
	for _, device := range devices {
		t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) { setUntested(h, err.Error()) })
	}
}

// setUntested adds the notice that the test has no result, unless the device has a finding of an earlier test.
func setUntested(h *checkpoint.DeviceHealth, cause string) {
	if h.HealthCheck == (gpu.Fault{}) && !h.HasTestNotice(gpu.ReasonSlow) {
		h.SetNotices(checkpoint.TestNotices, gpu.Notice{
			Reason: gpu.ReasonUntested,
			Text:   message.New("GPU is schedulable, but its health check couldn't run: %s", cause),
		})
	}
}

// whileChecking is the fault of a device that runs can't use before the end of its test.
var whileChecking = gpu.Fault{
	Reason: gpu.ReasonChecking,
	Text: message.New("GPU health check in progress").
		Advise("Runs can start once the check finishes, usually within seconds (load tests take longer)"),
}

// backoff is a delay that doubles with each use.
type backoff struct {
	count int
	until time.Duration // on the boot clock; 0: no delay has begun
}

func (b *backoff) begin(now time.Duration) {
	b.until = now + min(minRetestDelay<<min(b.count, 10), maxRetestDelay)
	b.count++
}

func (t *tester) isAutomatic() bool {
	return t.m.cfg.TestsAutomatically && t.m.cfg.HealthChecker != nil
}

// setDriver stores an id that changes when the host boots or the driver is loaded again, and suspends tests until the
// call of resume.
func (t *tester) setDriver(load string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.driverLoadID = load
	t.configured = false
}

// resume lets tests start, after the runtime has learnt the devices.
func (t *tester) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.configured = true
	retry.Notify(t.wake)
}

// refresh updates whether a device waits for a test.
func (t *tester) refresh(device string) { t.m.updateHealth(device, func(*checkpoint.DeviceHealth) {}) }

// withTests wraps a function that changes the health of a device. The wrapper also requests a test if a fault has ended
// or the cluster has ordered a test, and updates AwaitedTest. The caller holds t.mu until the change is done.
func (t *tester) withTests(device string, change func(*checkpoint.DeviceHealth)) func(*checkpoint.DeviceHealth) {
	facts := t.factsOf(device)
	order, hasOrder := t.orders[device]
	return func(h *checkpoint.DeviceHealth) {
		hadFault := h.HasHardwareFault()
		change(h)
		if hadFault && !h.HasHardwareFault() {
			h.RequestTest()
		}

		if hasOrder && order.epoch != h.Test.Order && order.at <= t.m.host.Boottime() {
			h.Test.Order = order.epoch
			h.RequestTest()
		}

		h.AwaitedTest = gpu.Fault{}
		if state := facts.state(h); (state == testDue || state == testRunning) && h.WorstFault() == (gpu.Fault{}) {
			h.AwaitedTest = whileChecking
		}
	}
}

// AwaitsTest returns a message if a run must wait for the test of one of its devices; empty: the run needn't wait.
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
