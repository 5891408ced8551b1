package devices

import (
	"slices"

	"berth/agent/checkpoint"
	"berth/agent/healthcheck"
	"berth/gpu"
)

// testState is the place of a device in the life cycle of automatic tests:
//
//	testDone → testDue → testRunning → testDone
//
// A boot, a load of the driver and DeviceHealth.RequestTest each make a test due. The state is computed and not stored,
// so it is right after a crash too.
type testState int

const (
	// testBlocked means that no automatic test can start: the device is unavailable, or has a fault that a short test
	// can't end. A request for a test stays, but no run waits for the test.
	testBlocked testState = iota
	// testDone means that no test is requested. If the latest test has found something, planRetest repeats it.
	testDone
	// testDue means that a test starts as soon as possible. Runs wait, and the health of the device is "checking".
	testDue
	// testRunning means that a test holds the device. Runs wait, and the health of the device is "checking".
	testRunning
)

func (s testState) delaysRuns() bool {
	return s == testDue || s == testRunning
}

// testFacts is what the testState of a device depends on, apart from the health of the device.
type testFacts struct {
	reserved  bool // by a test
	available bool // automatic tests are on and not paused, the device is real and usable, and no run uses it
	// driverLoadID identifies the present boot and load of the driver. A test counts only while this value stays the same.
	driverLoadID string
}

func (f testFacts) state(h *checkpoint.DeviceHealth) testState {
	switch {
	case f.reserved:
		return testRunning
	// h.Foreign: a process outside of berth uses the device, or an earlier program has left memory in use.
	case !f.available || h.HasHardwareFault() || h.Foreign != gpu.Fault{} || h.Test.HasFailedUnderLoad:
		return testBlocked
	case h.Test.DriverLoadID == f.driverLoadID:
		return testDone
	}
	return testDue
}

// stateOf returns the present state of a device. The caller holds t.mu.
func (t *tester) stateOf(device string) testState {
	health := t.m.host.Checkpoint.Health(device)
	return t.factsOf(device).state(&health)
}

// factsOf reads the checkpoint (the agent's state file), so it must not be called from a function that is updating a
// device's health there. The caller holds t.mu.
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

// isFree reports whether no program of a run can use a device, its GPU or its MIG slices. The slices of one GPU are
// isolated from each other. The caller holds t.mu.
func (t *tester) isFree(d *gpu.Info) bool {
	return !slices.ContainsFunc(append(t.m.withSlices(d.UUID), d.Parent), func(device string) bool {
		return slices.ContainsFunc(t.m.host.Checkpoint.DeviceHolders(device), func(run string) bool { return run != healthcheck.ContainerID && t.endedRuns[run] == "" })
	})
}

// isIdle reports whether an automatic test can use a device without delaying a placed run. The caller holds t.mu.
func (t *tester) isIdle(device string) bool {
	state := t.stateOf(device)
	return state != testBlocked && state != testRunning && t.m.host.Runs.PlacedOn(device) == ""
}
