package devices

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
)

// faultReportTimeout limits how long a failed run's final report waits for its GPUs to be checked. It's longer than
// recoveryActionDelay, the time that the driver may need to say how severe an error is.
const faultReportTimeout = 10 * time.Second

// ReportFaults checks a failed run's GPUs and reports any faults. end is the run's final report. Call ReportFaults
// before sending that report, because a failure on a broken GPU doesn't count toward the restart limit.
func (m *Manager) ReportFaults(ctx context.Context, end *model.RunReport, devices []model.DeviceAllocation) {
	if end.Phase == model.PhaseSucceeded {
		m.events.forgetProgramErrors(end.Run, devices)
	}
	if end.Phase != model.PhaseFailed || !model.IsProcessFailure(end.Reason) || len(devices) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, faultReportTimeout)
	defer cancel()

	// If the run had only part of a GPU, check whether another run has taken its memory since the last measurement.
	if devices[0].Milli < gpu.MilliPerDevice {
		m.CheckOveruse(ctx)
	}

	// Poll until no fault is waiting for the driver to recommend a recovery action.
	isUndecided := func(d model.DeviceAllocation) bool { return m.host.Checkpoint.Health(d.UUID).Undecided != "" }
	for ctx.Err() == nil {
		if err := m.readFaults(ctx, devices); err != nil {
			m.warn("can't check GPUs after failed run", err, "run", end.Run)
			return
		}
		if !slices.ContainsFunc(devices, isUndecided) {
			return
		}
		retry.Sleep(ctx, time.Second, nil)
	}
}

// readFaults queries the driver and updates the health of the given devices.
func (m *Manager) readFaults(ctx context.Context, devices []model.DeviceAllocation) error {
	inventory, err := m.cfg.GPU.Inventory(ctx)
	if err != nil {
		return fmt.Errorf("list GPUs: %w", err)
	}

	load := m.driverLoadID()
	missing := false
	for _, d := range devices {
		if !slices.ContainsFunc(inventory.Devices, func(info gpu.Info) bool { return info.UUID == d.UUID }) {
			missing = true
			continue
		}
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { h.SetDriver(inventory.Faults[d.UUID], load) })
	}

	if missing { // the new inventory tells the cluster that a device is gone
		m.host.Reports.Add(model.Report{Devices: &inventory})
	}
	return m.CheckSamples(ctx, &inventory)
}

const (
	// testResultTimeout limits how long a failed run's final report waits for its GPUs to be tested.
	testResultTimeout = time.Minute

	// After a test, further failed runs don't trigger another one for cooldownFactor times as long as the test took,
	// and for at least minCooldown. This keeps a buggy program from tying up GPUs in tests.
	cooldownFactor = 4
	minCooldown    = 30 * time.Second
)

// failureKind identifies a device and the kind of run that failed on it. Each kind has its own cooldown.
type failureKind struct {
	device   string
	hasPeers bool // whether the run had several GPUs
}

// TestAfterEnd requests a test of a run's GPUs if the run failed soon after starting. No other run starts on them until
// they pass. If the run may be retried, TestAfterEnd waits until the test's result has been reported, since the result
// affects that decision. The run's processes must have exited.
func (m *Manager) TestAfterEnd(ctx context.Context, end *model.RunReport, a *model.Assignment) {
	t := &m.tester
	if !t.isAutomatic() || len(a.Devices) == 0 {
		return
	}

	if end.Phase == model.PhaseSucceeded || end.LivedMS >= gpu.QuickFailureTime.Milliseconds() {
		t.noteWorkingRun(a.Devices)
		return
	}

	processFailed := end.Phase == model.PhaseFailed && model.IsProcessFailure(end.Reason)
	hasOtherCause := end.OOM || a.Desired == model.RunDesiredStopped
	if processFailed && !hasOtherCause && !t.isInCooldown(a.Devices) {
		t.testAfterFailure(ctx, a)
	}
}

// noteWorkingRun is called when a run has worked on devices. It resets their retest backoff, the growing delay before a
// device is tested again, unless such a delay has already started.
func (t *tester) noteWorkingRun(devices []model.DeviceAllocation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range devices {
		if !t.retests[d.UUID].hasStarted() {
			delete(t.retests, d.UUID)
		}
	}
}

// isInCooldown reports whether all of a run's devices were recently tested because a similar run failed.
func (t *tester) isInCooldown(devices []model.DeviceAllocation) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.m.host.Boottime()
	maps.DeleteFunc(t.cooldownUntil, func(_ failureKind, until time.Duration) bool { return until <= now })

	for _, d := range devices {
		kind := failureKind{device: d.UUID, hasPeers: len(devices) > 1}
		if t.cooldownUntil[kind] == 0 { // no entry, so no cooldown
			return false
		}
	}
	return true
}

// testAfterFailure requests a test of a failed run's devices, and starts their cooldown. A GPU that's shared with other
// runs is tested once they've finished.
func (t *tester) testAfterFailure(ctx context.Context, a *model.Assignment) {
	start := t.m.host.Boottime()
	var releases []model.DeviceRelease
	for _, d := range a.Devices {
		releases = append(releases, model.DeviceRelease{Device: d.UUID})
		t.m.updateHealth(d.UUID, (*checkpoint.DeviceHealth).RequestTest)
	}

	// The test can start once the run's processes and memory are gone from the devices. Wait for its result, unless the
	// run won't be retried.
	if unused := t.awaitUnused(ctx, a.Run, releases); unused {
		t.addEndedRun(a)
		retry.Poll(ctx, retry.MinBackoff, testResultTimeout, func() bool {
			tested := t.m.AwaitsTest(a.Devices) == ""
			return tested || a.IsNeverRetried
		})
	}

	for _, d := range a.Devices {
		t.refresh(d.UUID)
	}

	// Start the cooldown.
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.m.host.Boottime()
	elapsed := min(now-start, testResultTimeout)
	cooldown := max(minCooldown, cooldownFactor*elapsed)
	for _, d := range a.Devices {
		kind := failureKind{device: d.UUID, hasPeers: len(a.Devices) > 1}
		t.cooldownUntil[kind] = now + cooldown
	}
}

// addEndedRun lets tests use the devices that a finished run still holds. It also forgets earlier runs that have since
// released theirs.
func (t *tester) addEndedRun(a *model.Assignment) {
	t.mu.Lock()
	defer t.mu.Unlock()

	maps.DeleteFunc(t.endedRuns, func(run, device string) bool {
		return !slices.Contains(t.m.host.Checkpoint.DeviceHolders(device), run)
	})
	t.endedRuns[a.Run] = a.Devices[0].UUID // a run releases all of its devices at once, so one is enough to check
}
