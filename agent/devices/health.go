package devices

import (
	"context"
	"log/slog"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// updateHealth changes a device's health in the checkpoint, and reports any visible change to the cluster. Every change
// must go through it, so that the tester can request a test when a fault clears.
func (m *Manager) updateHealth(device string, change func(*checkpoint.DeviceHealth)) {
	m.tester.mu.Lock()
	defer m.tester.mu.Unlock()

	report, err := m.host.Checkpoint.UpdateHealth(device, m.tester.withTests(device, change))
	if err != nil {
		m.warn("failed to save device health", err, "device", device)
	}
	if report == nil {
		return
	}

	level := slog.LevelWarn
	if report.Reason == "" || report.Reason == gpu.ReasonChecking {
		level = slog.LevelInfo
	}
	m.host.Log.Log(context.Background(), level, "device health changed",
		"device", device, "health", report.Health, "reason", report.Reason, "message", report.Message)
	m.host.Reports.Add(model.Report{Health: []model.DeviceHealth{*report}})
}

// reportHealth reports the current health of devices, even if it hasn't changed. amend adds to the report before it's
// queued.
func (m *Manager) reportHealth(devices []string, amend func(*model.Report)) {
	// The cluster goes by a device's last report. Hold the same lock as updateHealth, so that a newer report can't be
	// queued between reading the health and queuing it.
	m.tester.mu.Lock()
	defer m.tester.mu.Unlock()

	var report model.Report
	for _, device := range devices {
		report.Health = append(report.Health, m.host.Checkpoint.Health(device).Report(device))
	}
	amend(&report)
	m.host.Reports.Add(report)
}

// driverLoadID returns an ID that changes whenever the host reboots or the GPU driver is reloaded.
func (m *Manager) driverLoadID() string { return m.host.BootID + "/" + m.cfg.GPU.Status().DriverLoadID }

// UnansweredFor returns how long a driver call for the device has gone unanswered. The device may have been broken for
// that long.
func (m *Manager) UnansweredFor(device string) time.Duration { return m.cfg.GPU.UnansweredFor(device) }

// IsBroken reports whether a device can't do any work: it's broken, it's a MIG device on a broken GPU, or the driver no
// longer lists it.
//
// acceptsFaults is true if the device's run is allowed to start on faulty GPUs. Then a fault only counts if the device
// is lost or unresponsive. Time on a broken device isn't billed, so the run could otherwise work for free on a GPU with
// an old fault.
func (m *Manager) IsBroken(device string, acceptsFaults bool) bool {
	health := m.host.Checkpoint.Health(device).Report(device)
	unreachable := gpu.Fault{Reason: health.Reason}.IsUnreachable()
	faultCounts := !acceptsFaults || unreachable
	if health.Severity.IsBroken() && faultCounts {
		return true
	}

	inventory := m.inventory.Load()
	if inventory == nil {
		return false
	}

	for i := range inventory.Devices {
		if d := &inventory.Devices[i]; d.UUID == device {
			return d.Parent != "" && m.IsBroken(d.Parent, acceptsFaults)
		}
	}
	return true // the driver no longer lists the device
}
