package checkpoint

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"berth/gpu"
	"berth/model"
)

// DeviceHealth has the faults of a device by source, because faults of different
// sources end independently. The zero value is a healthy device.
type DeviceHealth struct {
	Driver  gpu.Fault  `json:"driver,omitzero"` // of the latest inventory
	Event   gpu.Fault  `json:"event,omitzero"`
	Sample  gpu.Fault  `json:"sample,omitzero"`
	Foreign gpu.Fault  `json:"other,omitzero"` // a process outside of berth uses the device, or an earlier program has left memory in use
	Memory  IdleMemory `json:"memory,omitzero"`
	// Tolerated has the names of the processes of the host that use the device and keep no run away. HasDesktop reports
	// that one of these processes draws.
	Tolerated  []string `json:"tolerated,omitempty"`
	HasDesktop bool     `json:"desktop,omitempty"`
	// FinalEvent is the fault of an event that the driver's recovery action doesn't end.
	FinalEvent gpu.Fault `json:"final_event,omitzero"`
	// DriverLoadID identifies the boot of the host and the load of the driver during which Event, FinalEvent and the notices of
	// events were reported. A reboot or a reload of the driver ends all three.
	DriverLoadID string `json:"load,omitempty"`
	// Cleared is the log position of the latest order of an operator to end the fault of an event.
	Cleared gpu.Epoch `json:"cleared,omitzero"`
	// EventMS is the time of Event, in ms on the boot clock.
	EventMS int64 `json:"event_ms,omitempty"`
	// Undecided holds the original severity of Event while the agent waits for the driver's recommended recovery
	// action. If the driver reports no recommendation, Decide gives this severity back to Event.
	Undecided gpu.Severity `json:"undecided,omitempty"`
	// HealthCheck is the fault that berth's test of the device has found.
	HealthCheck gpu.Fault   `json:"health_check,omitzero"`
	Test        TestHistory `json:"test,omitzero"`
	// AwaitedTest keeps runs off the device until the end of a test.
	AwaitedTest gpu.Fault `json:"awaited_test,omitzero"`
	// Links is the fault of NVLinks that are down.
	Links gpu.Fault `json:"links,omitzero"`
	// Expected has the values that the agent has learnt as normal for this GPU, by property. Copies of a DeviceHealth
	// share the map: see SetExpectation.
	Expected map[string]Expectation `json:"expected,omitempty"`
	// ExpectedType is the type of the GPU for which Expected was learnt.
	ExpectedType string `json:"expected_type,omitempty"`
	// Notices has the findings that keep no run away, by their source. Only SetNotices may write the field, because copies
	// of a DeviceHealth share the map.
	Notices map[string][]gpu.Notice `json:"notices,omitempty"`
}

// SetNotices replaces the notices of one source, such as "sample".
func (h *DeviceHealth) SetNotices(source string, notices ...gpu.Notice) {
	all := map[string][]gpu.Notice{}
	maps.Copy(all, h.Notices)
	all[source] = slices.Clone(notices)
	if len(notices) == 0 {
		delete(all, source)
	}
	h.Notices = all
	if len(all) == 0 {
		h.Notices = nil
	}
}

// Clear executes an operator's `berth admin device clear`: Clear removes the faults Event and HealthCheck, and accepts the
// memory in use and the differences from the expected state as normal.
// order is the log position of the command. If the order was already carried out, Clear does
// nothing and returns false.
func (h *DeviceHealth) Clear(order gpu.Epoch) (isNew bool) {
	if !h.Cleared.Less(order) {
		return false
	}

	// An operator who clears one problem doesn't mean to declare the others normal. So each command goes one stage
	// further: the first ends faults and notices of events, the next ones accept blocked copies (see package devices), a low
	// speed, and at last NVLinks that are down and low settings.
	accepting := cmp.Or(h.Driver, h.FinalEvent, h.Event, h.Sample, h.Foreign, h.HealthCheck) == gpu.Fault{} && len(h.Notices[eventSource]) == 0
	accepting = accepting && len(h.Notices[PeerNotices]) == 0
	if accepting && h.HasTestNotice(gpu.ReasonSlow) {
		h.Test.Best = Speeds{}
		h.Test.IsSpeedAccepted = true
		accepting = false
	}

	h.markLowValuesRepaired(accepting)
	h.clearEvent()
	h.Memory.accept()
	h.clearTest()
	h.Cleared = order
	return true
}

// SetDriver stores the fault of the latest inventory. A reboot and a new load of the driver end everything that events
// have reported. If the driver finds a lost device again, the device was reset, which ends the fault Event. If the driver
// has only hung and answers again, Event stays.
func (h *DeviceHealth) SetDriver(fault gpu.Fault, driverLoadID string) {
	if h.DriverLoadID != driverLoadID {
		h.clearEvent()
	}
	if h.Driver.Reason == gpu.ReasonLost && !fault.IsAbsence() {
		h.clearEventFault()
	}
	h.Driver = fault
}

// WorstFault returns the fault with the most effect on runs; the zero value: the device is healthy.
func (h DeviceHealth) WorstFault() (worst gpu.Fault) {
	for _, f := range []gpu.Fault{h.Driver, h.FinalEvent, h.Event, h.Sample, h.Foreign, h.Links, h.HealthCheck, h.AwaitedTest} {
		if worst == (gpu.Fault{}) || f != (gpu.Fault{}) && f.Outranks(worst) {
			worst = f
		}
	}
	// At equal severity a permanent defect wins: the other fault might ask for a reset, which can't repair the GPU.
	if h.Sample.IsDefect() && h.Sample.Severity == worst.Severity && !worst.IsAbsence() {
		return h.Sample
	}
	return worst
}

// Report returns the health of a device in the form of a report, with the worst fault and all notices.
func (h DeviceHealth) Report(device string) model.DeviceHealth {
	worst := h.WorstFault()
	report := model.DeviceHealth{
		Device:    device,
		Health:    gpu.Healthy,
		Reason:    worst.Reason,
		Text:      worst.Text,
		Severity:  worst.Severity,
		Repair:    worst.Repair,
		CanClear:  worst.CanClear,
		Tolerated: h.Tolerated,
	}

	if worst != (gpu.Fault{}) {
		report.Health = gpu.Unhealthy
	}

	for _, source := range slices.Sorted(maps.Keys(h.Notices)) {
		report.Notices = append(report.Notices, h.Notices[source]...)
	}
	return report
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
	if reflect.DeepEqual(after, before) {
		return nil, nil
	}

	next := f.data
	next.Health = map[string]DeviceHealth{}
	maps.Copy(next.Health, f.data.Health)
	next.Health[device] = after
	if reflect.ValueOf(after).IsZero() {
		delete(next.Health, device)
	}

	report := after.Report(device)
	if err := f.save(next); err != nil || reflect.DeepEqual(report, before.Report(device)) {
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
