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

// faultReportTimeout limits how long the final report of a failed run waits for the faults of its GPUs. The timeout is
// longer than recoveryActionDelay, the time that the driver may need to say how severe an error is.
const faultReportTimeout = 10 * time.Second

// ReportFaults reports the faults of the GPUs of a run that has failed. The cluster must know these faults before the
// end of the run: a failure on a broken GPU doesn't count against the limit of restarts.
func (m *Manager) ReportFaults(ctx context.Context, end *model.RunReport, devices []model.DeviceAllocation) {
	if end.Phase == model.PhaseSucceeded {
		m.events.forgetProgramErrors(end.Run, devices)
	}
	if end.Phase != model.PhaseFailed || !model.IsProcessFailure(end.Reason) || len(devices) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, faultReportTimeout)
	defer cancel()

	if devices[0].Milli < gpu.MilliPerDevice { // another run may have taken the memory since the last measurement
		m.CheckOveruse(ctx)
	}

	for ctx.Err() == nil {
		if err := m.readFaults(ctx, devices); err != nil {
			m.warn("can't check GPUs after failed run", err, "run", end.Run)
			return
		}
		// Undecided is set while the severity of an error still depends on a recommendation from the driver.
		if !slices.ContainsFunc(devices, func(d model.DeviceAllocation) bool { return m.host.Checkpoint.Health(d.UUID).Undecided != "" }) {
			return
		}
		retry.Sleep(ctx, time.Second, nil)
	}
}

// readFaults updates the health of some devices from the driver.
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

	if missing {
		m.host.Reports.Add(model.Report{Devices: &inventory})
	}
	return m.CheckSamples(ctx, &inventory)
}

const (
	// testResultTimeout limits how long the final report of a failed run waits for the test of its GPUs.
	testResultTimeout = time.Minute
	// After a test, further failed runs cause no test of the same GPUs for cooldownFactor × the duration of the test, and at least
	// for minCooldown. So a broken program can't keep GPUs in tests.
	cooldownFactor = 4
	minCooldown    = 30 * time.Second
)

// failureKind is a device together with the kind of run that has failed there. Each kind causes its own test.
type failureKind struct {
	device   string
	hasPeers bool // the run had several GPUs
}

// TestAfterEnd requests a test of the GPUs if a run has failed soon after its start. No other run starts on them until
// it passes. If the result decides whether the run is retried, TestAfterEnd waits until it's reported. The run's
// processes must have exited.
func (m *Manager) TestAfterEnd(ctx context.Context, end *model.RunReport, a *model.Assignment) {
	t := &m.tester
	switch {
	case !t.isAutomatic() || len(a.Devices) == 0:
	case end.Phase == model.PhaseSucceeded || end.LivedMS >= gpu.QuickFailureTime.Milliseconds():
		t.noteWorkingRun(a.Devices)
	case end.Phase == model.PhaseFailed && model.IsProcessFailure(end.Reason) && !end.OOM && a.Desired != model.RunDesiredStopped && !t.isInCooldown(a.Devices):
		t.testAfterFailure(ctx, a)
	}
}

// noteWorkingRun resets the back-off between repeated tests for the devices of a run that has worked. A back-off whose
// delay has already begun stays.
func (t *tester) noteWorkingRun(devices []model.DeviceAllocation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range devices {
		if t.retests[d.UUID].until == 0 {
			delete(t.retests, d.UUID)
		}
	}
}

// isInCooldown reports whether all devices of a run were just tested after the failure of a similar run.
func (t *tester) isInCooldown(devices []model.DeviceAllocation) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.m.host.Boottime()
	maps.DeleteFunc(t.cooldownUntil, func(_ failureKind, until time.Duration) bool { return until <= now })
	return !slices.ContainsFunc(devices, func(d model.DeviceAllocation) bool {
		return t.cooldownUntil[failureKind{d.UUID, len(devices) > 1}] == 0
	})
}

// testAfterFailure requests the test of a failed run's devices. A GPU that other runs share is tested when they've ended.
func (t *tester) testAfterFailure(ctx context.Context, a *model.Assignment) {
	began := t.m.host.Boottime()
	var releases []model.DeviceRelease
	for _, d := range a.Devices {
		releases = append(releases, model.DeviceRelease{Device: d.UUID})
		t.m.updateHealth(d.UUID, (*checkpoint.DeviceHealth).RequestTest)
	}

	if t.awaitUnused(ctx, a.Run, releases) {
		t.addEndedRun(a)
		retry.Poll(ctx, retry.MinBackoff, testResultTimeout, func() bool { return t.m.AwaitsTest(a.Devices) == "" || a.IsNeverRetried })
	}

	for _, d := range a.Devices {
		t.refresh(d.UUID)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.m.host.Boottime()
	for _, d := range a.Devices {
		t.cooldownUntil[failureKind{d.UUID, len(a.Devices) > 1}] = now + max(minCooldown, cooldownFactor*min(now-began, testResultTimeout))
	}
}

// addEndedRun lets tests use the devices that a run still holds, and forgets the runs that have released theirs.
func (t *tester) addEndedRun(a *model.Assignment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.endedRuns, func(run, device string) bool { return !slices.Contains(t.m.host.Checkpoint.DeviceHolders(device), run) })
	t.endedRuns[a.Run] = a.Devices[0].UUID
}
