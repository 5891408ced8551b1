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

// HealthChecker runs berth's own test of GPUs; verifier.HealthChecker implements it.
type HealthChecker interface {
	Run(ctx context.Context, devices []string, numaNodes []int, load time.Duration) (map[string]gpu.HealthCheck, error)
	RemoveLeftover(ctx context.Context, list []runtime.Container) ([]runtime.Container, error)
}

// tester runs berth's own test of GPUs: a container that computes on the GPUs and copies data between them. One test
// runs at a time, for an operator, for a repair, or automatically. A test reserves its devices like a run, and its
// results become part of their health. testDevices has the steps.
type tester struct {
	m        *Manager
	busy     chan struct{} // full during a test
	wake     chan struct{} // wakes run
	isManual atomic.Bool   // an operator's test runs or waits

	mu            sync.Mutex // also held during each change of the health of a device
	driverLoadID  string     // identifies the present boot and load of the driver; a change makes tests due
	configured    bool       // the runtime knows the devices of the latest inventory
	orders        map[string]delayedOrder
	endedRuns     map[string]string             // failed runs whose processes have exited, each with one of the devices that it may still hold
	retests       map[string]backoff            // by device; a run that works resets the delay
	cooldownUntil map[failureKind]time.Duration // until this time on the boot clock, failed runs cause no test
	pause         backoff                       // of all automatic tests, after a test that couldn't run
}

// testInProgress is the value of checkpoint.TestHistory.DriverLoadID during a test. A request for a test empties that
// field, so a request that arrives during the test is noticed and causes another test.
const testInProgress = "running"

// unusedTimeout limits the wait until the driver shows nothing of a test any more.
const unusedTimeout = 10 * time.Second

// lock waits for the end of another test.
func (t *tester) lock(ctx context.Context) error {
	select {
	case t.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *tester) unlock() { <-t.busy }

// RemoveLeftoverTest removes the container of an earlier daemon's test, and returns all containers of runs.
func (m *Manager) RemoveLeftoverTest(ctx context.Context, list []runtime.Container) ([]runtime.Container, error) {
	if m.cfg.HealthChecker == nil {
		return list, nil
	}
	return m.cfg.HealthChecker.RemoveLeftover(ctx, list)
}

// testNow tests devices that no run holds, also on a host without automatic tests, and stores and returns the results.
// testNow waits for the end of another test. A device that a run holds has no result.
func (m *Manager) testNow(ctx context.Context, devices []string, load time.Duration) (map[string]gpu.HealthCheck, error) {
	inventory := m.inventory.Load()
	if m.cfg.HealthChecker == nil || inventory == nil {
		return nil, errors.New("GPUs haven't been detected yet")
	}
	if err := m.tester.lock(ctx); err != nil {
		return nil, err
	}
	defer m.tester.unlock()
	return m.tester.testDevices(ctx, devices, load)
}

// testDevices tests devices and stores the results. load is the duration of the stress test; 0: none. Devices that a
// run holds have no result. No run starts on the tested devices until the end of the test. The caller has called lock.
func (t *tester) testDevices(ctx context.Context, devices []string, load time.Duration) (map[string]gpu.HealthCheck, error) {
	reserved := slices.DeleteFunc(slices.Clone(devices), func(uuid string) bool { return !t.reserve(uuid) })
	if len(reserved) == 0 {
		return nil, nil
	}
	defer t.release()

	watchCtx, stopWatching := context.WithCancel(ctx)
	watched := make(chan map[string]thermals, 1)
	go func() { watched <- t.watchTemperature(watchCtx, reserved) }()
	results, err := t.runTest(ctx, reserved, load)
	stopWatching()
	temperatures := <-watched
	if err != nil {
		return nil, err
	}

	// If copies between two GPUs have failed, these steps find out whether the host or one of the GPUs is at fault.
	t.findFaultyPeer(ctx, reserved, results)
	t.m.excuseBlockedCopies(results)
	t.excusePeers(results)
	slowness := t.findSlowGPUs(ctx, results)
	t.awaitUnusedDevices(ctx, results)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	t.mu.Lock()
	t.pause = backoff{}
	t.mu.Unlock()

	for _, uuid := range slices.Sorted(maps.Keys(results)) {
		result := results[uuid]
		if load > 0 {
			result.Temperature, result.Note = temperatures[uuid].highest, joinNotes(result.Note, temperatures[uuid].slowdown)
		}
		result.Note = joinNotes(result.Note, slowness[uuid].Message)
		results[uuid] = result
		t.storeResult(uuid, results, slowness[uuid])
	}
	return results, nil
}

// runTest runs the test on reserved devices.
func (t *tester) runTest(ctx context.Context, devices []string, load time.Duration) (map[string]gpu.HealthCheck, error) {
	return t.m.cfg.HealthChecker.Run(ctx, devices, t.m.NUMANodes(devices), load)
}

// reserve keeps runs off a device until release. The result is false if a run uses the device.
func (t *tester) reserve(device string) bool {
	t.mu.Lock()
	d := t.m.findDevice(device)
	reserved := d != nil && t.isFree(d) && t.m.host.Checkpoint.ReserveForTest(healthcheck.ContainerID, device, func(run string) bool { return t.endedRuns[run] != "" })
	t.mu.Unlock()
	if reserved {
		t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.Test.DriverLoadID = testInProgress })
	}
	return reserved
}

// release lets runs use all devices of a test again.
func (t *tester) release() {
	t.m.host.Checkpoint.ReleaseDevices(healthcheck.ContainerID)
	for _, d := range t.m.inventory.Load().Devices {
		t.refresh(d.UUID)
	}
}

// awaitUnusedDevices waits until the driver shows no process and no memory of the test on the devices that have passed.
// The check before the next run finds anything that stays.
func (t *tester) awaitUnusedDevices(ctx context.Context, results map[string]gpu.HealthCheck) {
	var releases []model.DeviceRelease
	for uuid, result := range results {
		if result.Failure == "" {
			releases = append(releases, model.DeviceRelease{Device: uuid})
		}
	}
	t.awaitUnused(ctx, healthcheck.ContainerID, releases)
}

// awaitUnused reports whether the processes and the memory of a container have left some devices within unusedTimeout.
func (t *tester) awaitUnused(ctx context.Context, container string, releases []model.DeviceRelease) bool {
	return retry.Poll(ctx, retry.MinBackoff, unusedTimeout, func() bool { return t.m.CheckUnused(ctx, container, releases, true /* hasRun */) == nil })
}

func joinNotes(notes ...string) string {
	return strings.Join(slices.DeleteFunc(notes, func(n string) bool { return n == "" }), "; ")
}
