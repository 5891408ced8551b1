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

// DeviceHealth holds a device's faults, which keep runs off the device, and its notices, which only inform operators.
// Each source of faults has its own field, so that one source can't clear another's. The zero value is a healthy
// device.
type DeviceHealth struct {
	// Driver is the fault that the driver reported in its latest inventory.
	Driver gpu.Fault `json:"driver,omitzero"`
	// Event is the fault from a one-time driver event, such as an error in the kernel log.
	Event gpu.Fault `json:"event,omitzero"`
	// Sample is the fault found in the GPU's periodic measurements.
	Sample gpu.Fault `json:"sample,omitzero"`
	// Foreign is set if a process outside of berth is using the device, or an earlier process has leaked memory on it.
	Foreign gpu.Fault `json:"other,omitzero"`
	// Memory is the device's normal memory usage when idle, which is used to detect leaks.
	Memory IdleMemory `json:"memory,omitzero"`

	// Tolerated names the host processes that are using the device but don't block runs.
	Tolerated []string `json:"tolerated,omitempty"`
	// HasDesktop is set if one of the tolerated processes uses the device for graphics.
	HasDesktop bool `json:"desktop,omitempty"`

	// FinalEvent is like Event, but the driver's recovery action doesn't clear it.
	FinalEvent gpu.Fault `json:"final_event,omitzero"`
	// DriverLoadID identifies the boot and driver load during which Event, FinalEvent and any event notices were
	// reported. A reboot or driver reload clears all three.
	DriverLoadID string `json:"load,omitempty"`
	// Cleared is the log position of the latest `berth admin device clear` that has been applied to the device.
	Cleared gpu.Epoch `json:"cleared,omitzero"`
	// EventMS is when Event happened, in milliseconds on the boot clock.
	EventMS int64 `json:"event_ms,omitempty"`
	// Undecided holds Event's original severity while the agent waits for the driver to recommend a recovery action.
	// Decide restores the severity if no recommendation comes.
	Undecided gpu.Severity `json:"undecided,omitempty"`

	// HealthCheck is the fault found by berth's own test of the device.
	HealthCheck gpu.Fault   `json:"health_check,omitzero"`
	Test        TestHistory `json:"test,omitzero"`
	// AwaitedTest keeps runs off the device until a pending test has finished.
	AwaitedTest gpu.Fault `json:"awaited_test,omitzero"`

	// Links is set if some of the GPU's NVLinks are down.
	Links gpu.Fault `json:"links,omitzero"`
	// Expected holds the values that are normal for this GPU, keyed by property. Copies of a DeviceHealth share the
	// map, so modify it only through SetExpectation.
	Expected map[string]Expectation `json:"expected,omitempty"`
	// ExpectedType is the GPU type that Expected applies to.
	ExpectedType string `json:"expected_type,omitempty"`

	// Notices holds the problems that don't block runs, keyed by source. Copies of a DeviceHealth share the map, so
	// modify it only through SetNotices.
	Notices map[string][]gpu.Notice `json:"notices,omitempty"`
}

// SetNotices replaces the notices from one source, such as "sample". Passing no notices removes them.
func (h *DeviceHealth) SetNotices(source string, notices ...gpu.Notice) {
	updated := map[string][]gpu.Notice{}
	maps.Copy(updated, h.Notices)
	updated[source] = slices.Clone(notices)
	if len(notices) == 0 {
		delete(updated, source)
	}

	h.Notices = updated
	if len(updated) == 0 {
		h.Notices = nil
	}
}

// Clear applies an operator's `berth admin device clear`. It always removes the faults from events and health checks,
// and accepts the current memory usage as normal. If nothing more serious was wrong, it also accepts degraded
// performance as normal. epoch is the command's Raft log position. If that command has already been applied, Clear does
// nothing and returns false.
func (h *DeviceHealth) Clear(epoch gpu.Epoch) (isNew bool) {
	if !h.Cleared.Less(epoch) {
		return false
	}

	// An operator who clears one problem doesn't mean to declare all the others normal. So a command is taken to be
	// about only the first of these problems that the device has:
	//
	//  1. Faults or event notices.
	//  2. The host blocks copies between GPUs (PeerNotices). Package devices accepts that.
	//  3. A low speed.
	//  4. Low values, meaning lowered settings and NVLinks that are down.
	hasFault := cmp.Or(h.Driver, h.FinalEvent, h.Event, h.Sample, h.Foreign, h.HealthCheck) != gpu.Fault{}
	hasEventNotices := len(h.Notices[eventSource]) > 0
	copiesBlocked := len(h.Notices[PeerNotices]) > 0

	var acceptSpeed, acceptLowValues bool
	if !hasFault && !hasEventNotices && !copiesBlocked {
		acceptSpeed = h.HasTestNotice(gpu.ReasonSlow)
		acceptLowValues = !acceptSpeed
	}
	if acceptSpeed {
		h.Test.Best = Speeds{}
		h.Test.IsSpeedAccepted = true
	}

	h.markLowValuesRepaired(acceptLowValues)
	h.clearEvent()
	h.Memory.accept()
	h.clearTest()
	h.Cleared = epoch
	return true
}

// SetDriver stores the fault from the latest inventory. After a reboot or driver reload, it clears everything that came
// from events. It also clears Event when a lost device reappears, because that device must have been reset. Event stays
// if the driver was merely hung and is responding again.
func (h *DeviceHealth) SetDriver(fault gpu.Fault, driverLoadID string) {
	if h.DriverLoadID != driverLoadID {
		h.clearEvent()
	}
	if h.Driver.Reason == gpu.ReasonLost && !fault.IsUnreachable() {
		h.clearEventFault()
	}
	h.Driver = fault
}

// WorstFault returns the fault that affects runs the most, or the zero Fault if the device is healthy.
func (h DeviceHealth) WorstFault() (worst gpu.Fault) {
	faults := []gpu.Fault{h.Driver, h.FinalEvent, h.Event, h.Sample, h.Foreign, h.Links, h.HealthCheck, h.AwaitedTest}
	for _, f := range faults {
		if f == (gpu.Fault{}) {
			continue
		}
		if worst == (gpu.Fault{}) || f.Outranks(worst) {
			worst = f
		}
	}

	// At equal severity, a permanent defect wins. The other fault might call for a reset, which wouldn't fix the GPU.
	if h.Sample.IsDefect() && h.Sample.Severity == worst.Severity && !worst.IsUnreachable() {
		return h.Sample
	}
	return worst
}

// Report summarizes the device's health for the cluster, with its worst fault and all of its notices.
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

// Health returns a device's faults and notices.
func (f *File) Health(device string) DeviceHealth {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.data.Health[device]
}

// UpdateHealth applies change to a device's health and saves the result. It returns the report to send to the cluster,
// or nil if the report hasn't changed.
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

	if err := f.save(next); err != nil {
		return nil, err
	}

	report := after.Report(device)
	if reflect.DeepEqual(report, before.Report(device)) {
		return nil, nil
	}
	return &report, nil
}

// RetainSlices forgets the health of the MIG devices (slices of a GPU) for which isListed returns false. They would
// otherwise pile up, since an operator can create and destroy any number of them. The change is saved with the next
// write.
func (f *File) RetainSlices(isListed func(device string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.data.Health, func(device string, _ DeviceHealth) bool {
		return strings.HasPrefix(device, "MIG-") && !isListed(device)
	})
}
