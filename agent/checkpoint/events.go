package checkpoint

import (
	"cmp"
	"slices"

	"berth/gpu"
)

// An event is an error that the GPU driver reports once. No later event says that the error is over, so its fault or
// notice is stored together with driverLoadID, an id that changes with each boot and each load of the driver. Newer
// drivers recommend a recovery action some seconds after an event, which then takes the place of the fault (Decide).

// eventSource is the source of the notices that events of the driver have reported.
const eventSource = "event"

// maxEventNotices leaves room for the notices of other sources, and limits the writes during a storm of events.
const maxEventNotices = gpu.MaxNotices / 2

// setDriverLoadID removes what events have reported during another boot or another load of the driver.
func (h *DeviceHealth) setDriverLoadID(driverLoadID string) {
	if h.DriverLoadID != driverLoadID {
		h.clearEvent()
	}
	h.DriverLoadID = driverLoadID
}

// SetFinalEvent stores a fault that Decide doesn't end, unless an earlier fault of this kind is at least as bad.
func (h *DeviceHealth) SetFinalEvent(fault gpu.Fault, driverLoadID string) {
	h.setDriverLoadID(driverLoadID)
	if fault.Severity.IsWorseThan(h.FinalEvent.Severity) {
		h.FinalEvent = fault
	}
}

// AddEventNotice stores the notice of an event, unless the device has a notice with the same reason, or
// already has maxEventNotices notices of events.
func (h *DeviceHealth) AddEventNotice(notice gpu.Notice, driverLoadID string) {
	h.setDriverLoadID(driverLoadID)
	notices := h.Notices[eventSource]
	if len(notices) < maxEventNotices && !slices.ContainsFunc(notices, func(n gpu.Notice) bool { return n.Reason == notice.Reason }) {
		h.SetNotices(eventSource, append(slices.Clone(notices), notice)...)
	}
}

// EventLoads returns DeviceHealth.DriverLoadID of each device that has the fault of an event.
func (f *File) EventLoads() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	loads := map[string]string{}
	for device, h := range f.data.Health {
		if h.Event != (gpu.Fault{}) || h.FinalEvent != (gpu.Fault{}) {
			loads[device] = h.DriverLoadID
		}
	}
	return loads
}

// clearEvent removes everything that events have reported.
func (h *DeviceHealth) clearEvent() {
	h.FinalEvent = gpu.Fault{}
	h.SetNotices(eventSource)
	h.clearEventFault()
}

// clearEventFault removes only h.Event, and keeps h.FinalEvent and the notices.
func (h *DeviceHealth) clearEventFault() {
	h.Event = gpu.Fault{}
	h.EventMS = 0
	h.Undecided = ""
	if h.FinalEvent == (gpu.Fault{}) && len(h.Notices[eventSource]) == 0 {
		h.DriverLoadID = ""
	}
}

// SetEvent stores the fault of an event at a time in ms on the boot clock, unless the fault of an earlier event is at
// least as bad. hasAction says that the driver reports recovery actions for this GPU. Then the severity is gpu.Worn
// until Decide is called: no run starts there, and the runs on the device go on.
func (h *DeviceHealth) SetEvent(fault gpu.Fault, driverLoadID string, atMS int64, hasAction bool) {
	h.setDriverLoadID(driverLoadID)
	current := cmp.Or(h.Undecided, h.Event.Severity)
	if !fault.Severity.IsWorseThan(current) {
		if hasAction && h.Undecided != "" && h.Event.Reason != fault.Reason { // the driver has to judge the new event too
			h.EventMS = atMS
		}
		return
	}

	h.Event = fault
	h.EventMS = atMS
	h.Undecided = ""
	if hasAction {
		h.Undecided = fault.Severity
		h.Event.Severity = gpu.Worn
	}
}

// Decide ends the wait that SetEvent has begun. If the driver reports a recovery action (hasAction), Decide removes
// Event, because the action alone determines the health. Otherwise Event gets its original severity back. Decide does
// nothing if Event happened after untilMS on the boot clock.
func (h *DeviceHealth) Decide(hasAction bool, untilMS int64) {
	switch {
	case h.Event == gpu.Fault{} || h.EventMS > untilMS:
	case hasAction:
		h.clearEventFault()
	case h.Undecided != "":
		h.Event.Severity = h.Undecided
		h.Undecided = ""
	}
}
