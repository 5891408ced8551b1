package devices

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/retry"
	"berth/agent/verifier"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// Verifier runs berth's own test of GPUs; verifier.Verifier implements it.
type Verifier interface {
	Run(ctx context.Context, devices []string, load time.Duration) (map[string]gpu.Verification, error)
	RemoveLeftover(ctx context.Context, list []runtime.Container) ([]runtime.Container, error)
}

// tester runs berth's own test of GPUs.
type tester struct {
	m    *Manager
	busy sync.Mutex    // held during a test
	wake chan struct{} // wakes run
}

// RemoveLeftoverTest removes the container of an earlier daemon's test, and returns all containers of runs.
func (m *Manager) RemoveLeftoverTest(ctx context.Context, list []runtime.Container) ([]runtime.Container, error) {
	if m.cfg.Verifier == nil {
		return list, nil
	}
	return m.cfg.Verifier.RemoveLeftover(ctx, list)
}

// Verify tests the free devices for an operator, and returns API errors.
func (m *Manager) Verify(ctx context.Context, request model.VerifyNodeRequest) ([]model.DeviceVerification, error) {
	if err := m.host.Runs.WaitUntilSynced(ctx); err != nil {
		return nil, err
	}
	inventory := m.inventory.Load()
	if m.cfg.Verifier == nil || inventory == nil {
		return nil, model.Errorf(model.CodeUnavailable, "the GPUs of node %s aren't known yet: try again when `berth node ls` shows it ready", m.host.Name)
	}
	load := time.Duration(max(0, min(request.LoadSeconds, model.MaxVerifyLoad))) * time.Second
	list := make([]model.DeviceVerification, len(inventory.Devices))
	var free []string
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		list[i] = model.DeviceVerification{UUID: d.UUID, Name: d.NameOn(m.host.Name), Skipped: m.tester.whyNotTestable(d)}
		if list[i].Skipped == "" {
			free = append(free, d.UUID)
		}
	}
	if !m.tester.busy.TryLock() {
		return nil, model.Errorf(model.CodeConflict, "another test of the GPUs of node %s is running: try again when that has ended", m.host.Name)
	}
	defer m.tester.busy.Unlock()
	results, err := m.tester.testDevices(ctx, inventory.DriverVersion, free, load)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "the GPUs of node %s can't be tested: %v", m.host.Name, err)
	}
	for i := range list {
		if result, ok := results[list[i].UUID]; ok {
			list[i].Result = &result
		} else if list[i].Skipped == "" {
			list[i].Skipped = "a run has just started on the GPU"
		}
	}
	return list, m.host.Reports.Flush(ctx)
}

// whyNotTestable returns why a device can't be tested now; empty: the device can be tested.
func (t *tester) whyNotTestable(d *gpu.Info) string {
	health := t.m.host.Checkpoint.Health(d.UUID)
	switch {
	case d.Simulated:
		return "the GPU is simulated"
	case d.Unusable != "":
		return d.Unusable
	case health.Driver.IsAbsence():
		return health.Driver.Message
	case health.Foreign != gpu.Fault{}:
		return health.Foreign.Message
	}
	if run := t.runOnDevice(d.UUID); run != "" {
		return "run " + run + " uses the GPU"
	}
	return ""
}

// runOnDevice returns a run that holds the device or was assigned to the device; empty: there is none.
func (t *tester) runOnDevice(device string) string {
	if holders := t.m.host.Checkpoint.DeviceHolders(device); len(holders) > 0 {
		return holders[0]
	}
	run, _ := t.m.host.Runs.PlacedOn(device)
	return run
}

// testDevices tests devices and stores the results. load is the duration of the stress test; 0: none. Devices that a
// run has just reserved have no result. No run starts on the tested devices until the end of the test. The caller holds
// t.busy.
func (t *tester) testDevices(ctx context.Context, driver string, devices []string, load time.Duration) (map[string]gpu.Verification, error) {
	reserved := slices.DeleteFunc(slices.Clone(devices), func(uuid string) bool { return t.reserveForTest(uuid) != nil })
	if len(reserved) == 0 {
		return nil, nil
	}
	defer t.m.host.Checkpoint.ReleaseDevices(verifier.ContainerID)
	for _, uuid := range reserved {
		t.m.updateHealth(uuid, func(h *checkpoint.DeviceHealth) { h.AwaitVerification(whileVerifying) })
	}
	watchCtx, stopWatching := context.WithCancel(ctx)
	watched := make(chan map[string]thermals, 1)
	go func() { watched <- t.watchTemperature(watchCtx, reserved) }()
	results, err := t.m.cfg.Verifier.Run(ctx, reserved, load)
	stopWatching()
	temperatures := <-watched
	if err == nil {
		err = t.awaitUnusedDevices(ctx, reserved)
	}
	if err != nil {
		for _, uuid := range reserved {
			why := ""
			if t.mustVerify(uuid, driver) {
				why = "the GPU is tested before its next run, but the test can't start, and is tried again: " + err.Error()
			}
			t.m.updateHealth(uuid, func(h *checkpoint.DeviceHealth) { h.AwaitVerification(why) })
		}
		return nil, err
	}
	for _, uuid := range reserved {
		result := results[uuid]
		if load > 0 {
			result.Temperature, result.Note = temperatures[uuid].highest, joinNotes(result.Note, temperatures[uuid].slowdown)
		}
		results[uuid] = result
		t.storeVerification(uuid, driver, result)
	}
	return results, nil
}

// reserveForTest prevents a run from using the device at the same time. The reservation uses the newest epoch (position
// in the Raft log) that this agent knows. A run placed later has a higher epoch and waits until the test ends.
func (t *tester) reserveForTest(device string) error {
	run, epoch := t.m.host.Runs.PlacedOn(device)
	if run != "" {
		return fmt.Errorf("run %s was placed on the device", run)
	}
	return t.m.host.Checkpoint.ReserveDevices(&model.Assignment{
		Run: verifier.ContainerID, Epoch: epoch, Devices: []model.DeviceAllocation{{UUID: device, Milli: gpu.MilliPerDevice}},
	})
}

// storeVerification stores the result of a test. Runs can't start on a device that has failed.
func (t *tester) storeVerification(device, driver string, result gpu.Verification) {
	fault := gpu.Fault{}
	if result.Failure != "" {
		fault = gpu.Fault{Reason: gpu.ReasonVerificationFailed, Severity: gpu.Broken,
			Message: "berth's test has failed: " + result.Failure + ". To test it again: berth node verify " + t.m.host.Name}
	}
	t.m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.SetVerification(fault, driver) })
	report := t.m.host.Checkpoint.Health(device).Report(device)
	report.Verification = &result
	t.m.host.Reports.Add(model.Report{Health: []model.DeviceHealth{report}})
}

// awaitUnusedDevices waits until the driver shows no process and no memory of the test on the devices.
func (t *tester) awaitUnusedDevices(ctx context.Context, devices []string) error {
	releases := make([]model.DeviceRelease, len(devices))
	for i, uuid := range devices {
		releases[i].Device = uuid
	}
	for tries := 1; ; tries++ {
		err := t.m.CheckUnused(ctx, verifier.ContainerID, releases, true /* hasRun */)
		if err == nil || tries == 10 || ctx.Err() != nil {
			return err
		}
		retry.Sleep(ctx, retry.Backoff(tries), nil)
	}
}
