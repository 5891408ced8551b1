package devices

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/healthcheck"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// HealthChecker runs berth's GPU test. It's implemented by healthcheck.Checker.
type HealthChecker interface {
	Run(ctx context.Context, devices []string, numaNodes []int, load time.Duration) (map[string]gpu.HealthCheck, error)
	RemoveLeftover(ctx context.Context, list []runtime.Container) ([]runtime.Container, error)
}

// tester runs berth's GPU test, a container that computes on the GPUs and copies data between them. Only one test runs
// at a time, whether it's automatic, part of a repair, or started by an operator. A test reserves its devices just like
// a run, and its results become part of their health. The steps are in testDevices.
type tester struct {
	m      *Manager
	busy   chan struct{} // held during a test
	wake   chan struct{} // wakes up the run loop
	manual atomic.Bool   // set while an operator's test is running or waiting

	// mu guards the fields below. It's also held during every change to a device's health.
	mu sync.Mutex
	// driverLoadID identifies the current boot and driver load. When it changes, every device is due for a test.
	driverLoadID string
	// configured is set once the container runtime knows about the devices in the latest inventory.
	configured bool
	// orders holds the cluster's requests for tests, keyed by device.
	orders map[string]delayedOrder
	// endedRuns holds the failed runs whose processes have exited, so a test can use their devices before they're
	// released. It maps each run to one of its devices. Once that device is released, so are the others.
	endedRuns map[string]string
	// retests holds each device's delay before its next retest. A successful run resets it.
	retests map[string]backoff
	// cooldownUntil holds the time on the boot clock until which failed runs don't trigger a test.
	cooldownUntil map[failureKind]time.Duration
	// pause delays all automatic tests after one that couldn't run.
	pause backoff
}

// testInProgress is the value of checkpoint.TestHistory.DriverLoadID during a test. Requesting a test clears that
// field, so storeResult can tell that a new request arrived during the test, and keep it.
const testInProgress = "running"

// unusedTimeout limits how long to wait for a container's processes and memory to disappear from its devices.
const unusedTimeout = 10 * time.Second

// lock waits for any running test to finish, and keeps others from starting until unlock is called.
func (t *tester) lock(ctx context.Context) error {
	select {
	case t.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *tester) unlock() { <-t.busy }

// RemoveLeftoverTest removes a test container left behind by an earlier berthd, and returns the other containers in
// list.
func (m *Manager) RemoveLeftoverTest(ctx context.Context, list []runtime.Container) ([]runtime.Container, error) {
	if m.cfg.HealthChecker == nil {
		return list, nil
	}
	return m.cfg.HealthChecker.RemoveLeftover(ctx, list)
}

// testNow waits for any running test to finish, and then calls testDevices. It works even if automatic tests are off.
func (m *Manager) testNow(
	ctx context.Context, devices []string, load time.Duration,
) (map[string]gpu.HealthCheck, error) {
	if m.cfg.HealthChecker == nil || m.inventory.Load() == nil {
		return nil, errors.New("GPUs haven't been detected yet")
	}

	if err := m.tester.lock(ctx); err != nil {
		return nil, err
	}
	defer m.tester.unlock()
	return m.tester.testDevices(ctx, devices, load)
}

// testDevices tests devices, and stores and returns the results. It skips devices that a run holds, and keeps runs off
// the others until it returns. load is how long to stress them, or zero for no stress test. The caller must have called
// lock.
func (t *tester) testDevices(
	ctx context.Context, devices []string, load time.Duration,
) (map[string]gpu.HealthCheck, error) {
	var reserved []string
	for _, uuid := range devices {
		if ok := t.reserve(uuid); ok {
			reserved = append(reserved, uuid)
		}
	}
	if len(reserved) == 0 {
		return nil, nil
	}
	defer t.release()

	// Run the test, and watch the temperatures in the meantime.
	watchCtx, stopWatching := context.WithCancel(ctx)
	watched := make(chan map[string]thermals, 1)
	go func() { watched <- t.watchTemperature(watchCtx, reserved) }()
	results, err := t.runTest(ctx, reserved, load)
	stopWatching()
	temperatures := <-watched
	if err != nil {
		return nil, err
	}

	// If copies between two GPUs (peers) failed, work out whether the host or one of the GPUs is at fault. These calls
	// update results, so that a GPU that isn't to blame doesn't fail.
	t.findFaultyPeer(ctx, reserved, results)
	t.m.excuseBlockedCopies(results)
	t.excusePeers(results)

	slowness := t.findSlowGPUs(ctx, results)
	t.awaitUnusedDevices(ctx, results)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	// Tests are working, so reset the backoff for tests that couldn't run.
	t.mu.Lock()
	t.pause = backoff{}
	t.mu.Unlock()

	for _, uuid := range slices.Sorted(maps.Keys(results)) {
		result := results[uuid]
		if load > 0 {
			result.Temperature = temperatures[uuid].highest
			result.Note = joinNotes(result.Note, temperatures[uuid].slowdown)
		}
		result.Note = joinNotes(result.Note, slowness[uuid].Message)
		results[uuid] = result
		t.storeResult(uuid, results, slowness[uuid])
	}
	return results, nil
}

// runTest runs the test container on devices that are already reserved.
func (t *tester) runTest(
	ctx context.Context, devices []string, load time.Duration,
) (map[string]gpu.HealthCheck, error) {
	return t.m.cfg.HealthChecker.Run(ctx, devices, t.m.NUMANodes(devices), load)
}

// reserve keeps runs off a device until release is called. It returns false if a run is using the device.
func (t *tester) reserve(device string) bool {
	reserved := false
	t.mu.Lock()
	if d := t.m.findDevice(device); d != nil && t.isFree(d) {
		reserved = t.m.host.Checkpoint.ReserveForTest(healthcheck.ContainerID, device, t.hasEnded)
	}
	t.mu.Unlock()

	if reserved {
		t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.Test.DriverLoadID = testInProgress })
	}
	return reserved
}

// hasEnded reports whether a run is in t.endedRuns. The caller must hold t.mu.
func (t *tester) hasEnded(run string) bool { return t.endedRuns[run] != "" }

// release makes all of the test's devices available to runs again.
func (t *tester) release() {
	t.m.host.Checkpoint.ReleaseDevices(healthcheck.ContainerID)
	for _, d := range t.m.inventory.Load().Devices {
		t.refresh(d.UUID)
	}
}

// awaitUnusedDevices waits for the test's processes and memory to disappear from the devices that passed. Anything that
// remains is caught by the check before the next run.
func (t *tester) awaitUnusedDevices(ctx context.Context, results map[string]gpu.HealthCheck) {
	var releases []model.DeviceRelease
	for uuid, result := range results {
		if result.Failure == "" {
			releases = append(releases, model.DeviceRelease{Device: uuid})
		}
	}
	t.awaitUnused(ctx, healthcheck.ContainerID, releases)
}

// awaitUnused waits up to unusedTimeout for a container's processes and memory to disappear from the given devices, and
// reports whether they did.
func (t *tester) awaitUnused(ctx context.Context, container string, releases []model.DeviceRelease) bool {
	return retry.Poll(ctx, retry.MinBackoff, unusedTimeout, func() bool {
		return t.m.CheckUnused(ctx, container, releases, true /* hasRun */) == nil
	})
}

// joinNotes joins the notes that aren't empty.
func joinNotes(notes ...string) string {
	return strings.Join(slices.DeleteFunc(notes, func(n string) bool { return n == "" }), "; ")
}
