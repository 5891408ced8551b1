package devices

import (
	"context"
	"fmt"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/retry"
	"berth/gpu"
	"berth/model"
)

// recoveryActionDelay is the time that the driver may need after an error to recommend a recovery action.
const recoveryActionDelay = 5 * time.Second

// watchEvents updates the health of devices from the driver's events until ctx ends.
func (m *Manager) watchEvents(ctx context.Context) {
	for failures := 1; ctx.Err() == nil; failures++ {
		err := m.cfg.GPU.Events(ctx, func(event gpu.Event) {
			failures = 0
			m.handleEvent(event)
		})
		if ctx.Err() != nil {
			return
		}
		m.warn("the events of the GPU driver can't be read; it will be tried again", err)
		retry.Sleep(ctx, retry.Backoff(failures), nil)
	}
}

func (m *Manager) handleEvent(event gpu.Event) {
	switch {
	case event.Kind == gpu.EventLost || event.Kind == gpu.EventRecovered:
		m.host.CheckNow() // the next inventory has the fault
	case event.ProgramError != gpu.Fault{}:
		m.reportProgramError(event)
	case event.IsHardwareError():
		m.storeEventFault(event)
		m.readRecoveryAction(event)
	}
}

// storeEventFault stores the fault of an event for the device and, if the device is a GPU, for the MIG devices of
// the GPU.
func (m *Manager) storeEventFault(event gpu.Event) {
	if event.Fault == (gpu.Fault{}) {
		return
	}
	load, now := m.driverLoad(), m.host.Boottime().Milliseconds()
	for _, device := range m.withSlices(event.UUID) {
		fault, hasAction := event.Fault.WithClearCommand(device), m.hasRecoveryAction(device)
		m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.SetEvent(fault, load, now, hasAction) })
	}
}

// readRecoveryAction reads the recommended recovery action at once, and again after recoveryActionDelay, because the
// driver may choose the action a moment after the event. Further events during this delay cause no additional read,
// unless an event reports a new action.
func (m *Manager) readRecoveryAction(event gpu.Event) {
	isPlanned := m.isRecoveryReadPlanned.Swap(true)
	if !isPlanned || event.HasNewAction {
		m.host.CheckNow()
	}
	if !isPlanned {
		time.AfterFunc(recoveryActionDelay, func() {
			m.isRecoveryReadPlanned.Store(false)
			m.host.CheckNow()
		})
	}
}

// hasRecoveryAction reports whether the driver has recommended a recovery action for the GPU of a device in the
// latest measurements, or has said that no action is needed.
func (m *Manager) hasRecoveryAction(device string) bool {
	if inventory := m.inventory.Load(); inventory != nil {
		device = inventory.GPUOf(device)
	}
	values, _ := m.host.Readings.Latest(device)
	_, hasAction := values[gpu.RecoveryAction]
	return hasAction
}

// driverLoad returns an id that changes when the host reboots or the GPU driver is loaded again.
func (m *Manager) driverLoad() string { return m.host.BootID + "/" + m.cfg.GPU.Status().DriverLoad }

// CheckReadings updates the health of devices from the readings of their GPUs.
func (m *Manager) CheckReadings(ctx context.Context, inventory *gpu.Inventory) error {
	settled := (m.host.Boottime() - recoveryActionDelay).Milliseconds()
	list, err := m.cfg.GPU.Readings(ctx)
	if err != nil {
		return fmt.Errorf("read the GPUs' values: %w", err)
	}
	readings := map[string]gpu.Reading{}
	for _, r := range list {
		readings[r.UUID] = r
	}
	for _, d := range inventory.Devices {
		r, isRead := readings[inventory.GPUOf(d.UUID)]
		_, hasAction := r.Values[gpu.RecoveryAction]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			if isRead {
				h.Reading = r.Fault
			}
			h.Decide(hasAction, settled)
		})
	}
	return nil
}

func (m *Manager) updateHealth(device string, change func(*checkpoint.DeviceHealth)) {
	report, err := m.host.Checkpoint.UpdateHealth(device, change)
	if err != nil {
		m.warn("the health of a device can't be stored", err, "device", device)
	}
	if report != nil {
		m.host.Log.Warn("the health of a device changed", "device", device, "health", report.Health, "reason", report.Reason, "message", report.Message)
		m.host.Reports.Add(model.Report{Health: []model.DeviceHealth{*report}})
	}
}

// IsBroken reports whether no work is possible on a device: the device or its GPU is broken, or the driver doesn't list
// the device any more. Time on a broken device isn't charged. So for a run that may start on faulty GPUs
// (acceptsFaults), only a lost or unresponsive device counts as broken: otherwise the run could work for free on a GPU
// with an old fault.
func (m *Manager) IsBroken(device string, acceptsFaults bool) bool {
	health := m.host.Checkpoint.Health(device).Report(device)
	if health.Severity.IsBroken() && (!acceptsFaults || gpu.Fault{Reason: health.Reason}.IsAbsence()) {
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
	return true
}
