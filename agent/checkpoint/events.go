package checkpoint

import (
	"cmp"
	"slices"

	"berth/gpu"
)

// An event is an error that the GPU driver reports only once. It results in a fault, which blocks runs, or a notice,
// which only informs operators. The driver never says that the error is over, so both are stored with a driver load ID,
// and are discarded when a reboot or driver reload changes that ID.
//
// Newer drivers recommend a recovery action, such as a reset, a few seconds after an event. Until then, the event's
// fault is undecided. Decide drops the fault in favor of the action, or confirms the fault if no action came.

// eventSource is the key in DeviceHealth.Notices for notices that come from driver events.
const eventSource = "event"

// maxEventNotices leaves space for notices from other sources, and limits disk writes during an event storm.
const maxEventNotices = gpu.MaxNotices / 2

// setDriverLoadID records the current driver load, and discards any events from an earlier one.
func (h *DeviceHealth) setDriverLoadID(driverLoadID string) {
	if h.DriverLoadID != driverLoadID {
		h.clearEvent()
	}
	h.DriverLoadID = driverLoadID
}

// SetFinalEvent stores a fault that Decide never clears, unless an earlier such fault is at least as severe.
func (h *DeviceHealth) SetFinalEvent(fault gpu.Fault, driverLoadID string) {
	h.setDriverLoadID(driverLoadID)
	if fault.Severity.IsWorseThan(h.FinalEvent.Severity) {
		h.FinalEvent = fault
	}
}

// AddEventNotice stores an event's notice, unless the device already has an event notice with the same reason or has
// reached maxEventNotices.
func (h *DeviceHealth) AddEventNotice(notice gpu.Notice, driverLoadID string) {
	h.setDriverLoadID(driverLoadID)

	notices := h.Notices[eventSource]
	duplicate := slices.ContainsFunc(notices, func(n gpu.Notice) bool { return n.Reason == notice.Reason })
	if duplicate || len(notices) >= maxEventNotices {
		return
	}
	h.SetNotices(eventSource, append(slices.Clone(notices), notice)...)
}

// EventLoads returns the DriverLoadID of each device that has a fault caused by an event, keyed by UUID.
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

// clearEvent removes all faults and notices that came from events.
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
	if h.FinalEvent == (gpu.Fault{}) && len(h.Notices[eventSource]) == 0 { // nothing else needs the ID
		h.DriverLoadID = ""
	}
}

// SetEvent stores the fault from an event that happened at atMS on the boot clock, unless an earlier event's fault is
// at least as severe. Set hasAction if the driver recommends recovery actions for this GPU. The fault then has the
// milder severity gpu.Worn until Decide is called, so current runs continue but no new ones start.
func (h *DeviceHealth) SetEvent(fault gpu.Fault, driverLoadID string, atMS int64, hasAction bool) {
	h.setDriverLoadID(driverLoadID)

	currentSeverity := cmp.Or(h.Undecided, h.Event.Severity) // Undecided holds the real severity while it's set
	if !fault.Severity.IsWorseThan(currentSeverity) {
		// Keep the earlier fault, but give the driver time to assess the new event too.
		if hasAction && h.Undecided != "" && h.Event.Reason != fault.Reason {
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

// Decide settles a fault that SetEvent left undecided. If the driver has recommended a recovery action (hasAction),
// Decide removes Event, because the action alone determines the device's health. Otherwise it restores Event's original
// severity. It does nothing if the event happened after untilMS on the boot clock.
func (h *DeviceHealth) Decide(hasAction bool, untilMS int64) {
	if h.Event == (gpu.Fault{}) || h.EventMS > untilMS {
		return
	}

	switch {
	case hasAction:
		h.clearEventFault()
	case h.Undecided != "":
		h.Event.Severity = h.Undecided
		h.Undecided = ""
	}
}
