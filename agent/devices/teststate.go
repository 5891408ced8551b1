package devices

import (
	"slices"

	"berth/agent/checkpoint"
	"berth/agent/healthcheck"
	"berth/gpu"
)

// testState is where a device is in the cycle of automatic tests:
//
//	testDone → testDue → testRunning → testDone
//
// A reboot, a driver reload and DeviceHealth.RequestTest each make a test due. testBlocked interrupts the cycle for as
// long as its cause lasts. The state is computed rather than stored, so it's still correct after a crash.
type testState int

const (
	// testBlocked means that no automatic test can start, because the device is unavailable or has a fault that a short
	// test can't clear. A requested test stays pending, but runs don't wait for it.
	testBlocked testState = iota
	// testDone means that no test is requested. If the last test found a problem, planRetest repeats it.
	testDone
	// testDue means that a test will start as soon as possible. Runs wait, and the device is reported as "checking".
	testDue
	// testRunning means that a test holds the device. Runs wait, and the device is reported as "checking".
	testRunning
)

func (s testState) delaysRuns() bool {
	return s == testDue || s == testRunning
}

// testFacts holds everything besides a device's health that determines its testState.
type testFacts struct {
	// reserved is set if a test holds the device.
	reserved bool
	// available is set if automatic tests are on and not paused, and the device is real, usable and not in use.
	available bool
	// driverLoadID identifies the current boot and driver load. Tests from any other one don't count.
	driverLoadID string
}

func (f testFacts) state(h *checkpoint.DeviceHealth) testState {
	if f.reserved {
		return testRunning
	}

	usedOutsideBerth := h.Foreign != gpu.Fault{}
	faultOutlastsTest := h.HasHardwareFault() || usedOutsideBerth || h.Test.HasFailedUnderLoad
	if !f.available || faultOutlastsTest {
		return testBlocked
	}

	// RequestTest clears the stored ID, so a request looks like a test from another driver load.
	if h.Test.DriverLoadID != f.driverLoadID {
		return testDue
	}
	return testDone
}

// stateOf returns a device's current state. The caller must hold t.mu.
func (t *tester) stateOf(device string) testState {
	health := t.m.host.Checkpoint.Health(device)
	return t.factsOf(device).state(&health)
}

// factsOf returns a device's testFacts. It locks the checkpoint, so calling it from inside a health update would
// deadlock. The caller must hold t.mu.
func (t *tester) factsOf(device string) testFacts {
	f := testFacts{reserved: t.isReserved(device), driverLoadID: t.driverLoadID}
	d := t.m.findDevice(device)
	if d == nil || !t.isAutomatic() {
		return f
	}

	paused := t.m.host.Boottime() < t.pause.until
	f.available = !paused && !d.Simulated && d.Unusable == "" && t.isFree(d)
	return f
}

func (t *tester) isReserved(device string) bool {
	return slices.Contains(t.m.host.Checkpoint.DeviceHolders(device), healthcheck.ContainerID)
}

// isFree reports whether all runs have ended on a device, its parent GPU and its MIG devices (the slices of a GPU).
// Sibling MIG devices don't matter, because they're isolated from each other. The caller must hold t.mu.
func (t *tester) isFree(d *gpu.Info) bool {
	related := append(t.m.withMIGDevices(d.UUID), d.Parent)
	for _, device := range related {
		for _, run := range t.m.host.Checkpoint.DeviceHolders(device) {
			if run != healthcheck.ContainerID && !t.hasEnded(run) {
				return false
			}
		}
	}
	return true
}

// isIdle reports whether an automatic test can start on a device, and no run has been placed there that the test would
// delay. The caller must hold t.mu.
func (t *tester) isIdle(device string) bool {
	state := t.stateOf(device)
	canStart := state == testDone || state == testDue
	return canStart && t.m.host.Runs.PlacedOn(device) == ""
}
