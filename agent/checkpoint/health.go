package checkpoint

import (
	"cmp"
	"maps"
	"strings"

	"berth/gpu"
	"berth/model"
)

// DeviceHealth has the faults of a device by source, because faults of different
// sources end independently. The zero value is a healthy device.
type DeviceHealth struct {
	Driver  gpu.Fault  `json:"driver,omitzero"` // of the latest inventory
	Event   gpu.Fault  `json:"event,omitzero"`
	Reading gpu.Fault  `json:"reading,omitzero"`
	Foreign gpu.Fault  `json:"other,omitzero"` // a process outside of berth uses the device, or an earlier program has left memory in use
	Memory  IdleMemory `json:"memory,omitzero"`
	// Load identifies the boot of the host and the load of the driver during which Event
	// was reported. A reboot or a reload of the driver ends the fault.
	Load string `json:"load,omitempty"`
	// Cleared is the log position of the latest order of an operator to end the fault of an event.
	Cleared gpu.Epoch `json:"cleared,omitzero"`
	// EventMS is the time of Event, in ms on the boot clock.
	EventMS int64 `json:"event_ms,omitempty"`
	// Undecided holds the original severity of Event while the agent waits for the driver's recommended recovery
	// action. If the driver reports no recommendation, Decide gives this severity back to Event.
	Undecided gpu.Severity `json:"undecided,omitempty"`
	// Verification is the fault that the latest test of the device by berth has found. VerifiedDriver is the version of
	// the driver during the test; empty: the device wasn't tested since its latest fault.
	Verification   gpu.Fault `json:"verification,omitzero"`
	VerifiedDriver string    `json:"verified_driver,omitempty"`
	// AwaitedTest keeps runs off the device until the end of a test.
	AwaitedTest gpu.Fault `json:"awaited_test,omitzero"`
}

// Clear executes an operator's `berth device clear`: Clear removes the faults Event and Verification, and accepts the
// memory in use as normal. order is the log position of the command. If the order was already carried out, Clear does
// nothing and returns false.
func (h *DeviceHealth) Clear(order gpu.Epoch) (isNew bool) {
	if !h.Cleared.Less(order) {
		return false
	}
	h.clearEvent()
	h.Memory.accept()
	h.Cleared, h.Verification = order, gpu.Fault{}
	return true
}

func (h *DeviceHealth) clearEvent() {
	h.Event, h.Load, h.EventMS, h.Undecided = gpu.Fault{}, "", 0, ""
}

// SetDriver stores the fault of the latest inventory. SetDriver removes the fault of an
// event if the host was rebooted after the event, if the driver was loaded again, or if
// the driver finds a device that was missing.
func (h *DeviceHealth) SetDriver(fault gpu.Fault, driverLoad string) {
	if h.Load != driverLoad || h.Driver.IsAbsence() && !fault.IsAbsence() {
		h.clearEvent()
	}
	h.Driver = fault
}

// SetEvent stores the fault of an event at a time in ms on the boot clock, unless the fault of an earlier event is at
// least as bad. hasAction says that the driver reports recovery actions for this GPU. Then the severity is gpu.Worn
// until Decide is called: no run starts there, and the runs on the device go on.
func (h *DeviceHealth) SetEvent(fault gpu.Fault, driverLoad string, atMS int64, hasAction bool) {
	current := cmp.Or(h.Undecided, h.Event.Severity)
	if h.Load == driverLoad && !fault.Severity.IsWorseThan(current) {
		if h.Undecided != "" && h.Event.Reason != fault.Reason { // the driver has to judge the new event too
			h.EventMS = atMS
		}
		return
	}
	h.Event, h.Load, h.EventMS, h.Undecided = fault, driverLoad, atMS, ""
	if hasAction {
		h.Undecided, h.Event.Severity = fault.Severity, gpu.Worn
	}
}

// Decide ends the wait that SetEvent has begun. If the driver reports a recovery action (hasAction), Decide removes
// Event, because the action alone determines the health. Otherwise Event gets its original severity back. Decide does
// nothing if Event happened after untilMS on the boot clock.
func (h *DeviceHealth) Decide(hasAction bool, untilMS int64) {
	switch {
	case h.Event == gpu.Fault{} || h.EventMS > untilMS:
	case hasAction:
		h.clearEvent()
	case h.Undecided != "":
		h.Event.Severity, h.Undecided = h.Undecided, ""
	}
}

// WorstFault returns the fault with the most effect on runs; the zero value: the device is healthy.
func (h DeviceHealth) WorstFault() (worst gpu.Fault) {
	for _, f := range []gpu.Fault{h.Driver, h.Event, h.Reading, h.Foreign, h.Verification, h.AwaitedTest} {
		if worst == (gpu.Fault{}) || f.Severity.IsWorseThan(worst.Severity) {
			worst = f
		}
	}
	return worst
}

// Report returns the health of a device in the form of a report, with the worst fault.
func (h DeviceHealth) Report(device string) model.DeviceHealth {
	worst := h.WorstFault()
	if worst == (gpu.Fault{}) {
		return model.DeviceHealth{Device: device, Health: gpu.Healthy}
	}
	return model.DeviceHealth{Device: device, Health: gpu.Unhealthy, Reason: worst.Reason, Message: worst.Message, Severity: worst.Severity}
}

// Health returns the problems of a device.
func (f *File) Health(device string) DeviceHealth {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.data.Health[device]
}

// UpdateHealth changes the problems of a device. UpdateHealth returns the new
// health if that must be reported, or nil.
func (f *File) UpdateHealth(device string, change func(*DeviceHealth)) (*model.DeviceHealth, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.data.Health[device]
	after := before
	change(&after)
	if before.hasHardwareFault() && !after.hasHardwareFault() {
		after.VerifiedDriver = ""
	}
	if after == before {
		return nil, nil
	}
	next := f.data
	next.Health = map[string]DeviceHealth{}
	maps.Copy(next.Health, f.data.Health)
	if next.Health[device] = after; after == (DeviceHealth{}) {
		delete(next.Health, device)
	}
	report := after.Report(device)
	if err := f.save(next); err != nil || report == before.Report(device) {
		return nil, err
	}
	return &report, nil
}

// RetainSlices removes the MIG devices for which isListed returns false. An operator can make any number of MIG
// devices, and destroy them again. The removal reaches the disk with the next write of the file.
func (f *File) RetainSlices(isListed func(device string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.data.Health, func(device string, _ DeviceHealth) bool {
		return strings.HasPrefix(device, "MIG-") && !isListed(device)
	})
}
