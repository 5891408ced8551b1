package devices

import (
	"context"
	"time"

	"berth/gpu"
	"berth/model"
)

// HealthCheck tests the free devices for `berth admin node check`. Its errors are shown to the API client.
func (m *Manager) HealthCheck(
	ctx context.Context, request model.HealthCheckRequest,
) ([]model.DeviceHealthCheck, error) {
	if err := m.host.Runs.WaitUntilSynced(ctx); err != nil {
		return nil, err
	}

	inventory := m.inventory.Load()
	if m.cfg.HealthChecker == nil || inventory == nil {
		return nil, model.Errorf(model.CodeUnavailable, "node %s hasn't detected its GPUs yet", m.host.Name).
			Advise("Try again when `berth admin node ls` shows it as ready")
	}

	if alreadyRunning := m.tester.manual.Swap(true); alreadyRunning {
		return nil, model.Errorf(model.CodeConflict, "a GPU health check is already running on node %s", m.host.Name).
			Advise("Try again when it finishes")
	}
	defer m.tester.manual.Store(false)

	if err := m.tester.lock(ctx); err != nil {
		return nil, err
	}
	defer m.tester.unlock()

	// Every device gets an entry in the response, with either a result or the reason that it was skipped.
	list := make([]model.DeviceHealthCheck, len(inventory.Devices))
	var free []string
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		list[i] = model.DeviceHealthCheck{
			UUID:    d.UUID,
			Name:    d.NameOn(m.host.Name),
			Skipped: m.tester.whyNotTestable(d),
		}
		if list[i].Skipped == "" {
			free = append(free, d.UUID)
		}
	}

	loadSeconds := max(0, min(request.LoadSeconds, model.MaxHealthCheckLoad))
	results, err := m.tester.testDevices(ctx, free, time.Duration(loadSeconds)*time.Second)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "can't run a GPU health check on node %s: %v", m.host.Name, err)
	}

	for i := range list {
		if result, ok := results[list[i].UUID]; ok {
			list[i].Result = &result
		} else if list[i].Skipped == "" {
			list[i].Skipped = "a run just started on this GPU"
		}
	}
	return list, m.host.Reports.Flush(ctx)
}

// whyNotTestable returns the reason that a device can't be tested right now, or "" if it can.
func (t *tester) whyNotTestable(d *gpu.Info) string {
	health := t.m.host.Checkpoint.Health(d.UUID)
	switch {
	case d.Simulated:
		return "GPU is simulated"
	case d.Unusable != "":
		return d.Unusable
	case health.Driver.IsUnreachable():
		return health.Driver.Message
	case health.Foreign != gpu.Fault{}:
		return health.Foreign.Message
	}

	if run := t.runOnDevice(d.UUID); run != "" {
		return "in use by run " + run
	}
	return ""
}

// runOnDevice returns a run that holds the device or has been placed on it, or "" if there is none.
func (t *tester) runOnDevice(device string) string {
	if holders := t.m.host.Checkpoint.DeviceHolders(device); len(holders) > 0 {
		return holders[0]
	}
	return t.m.host.Runs.PlacedOn(device)
}
