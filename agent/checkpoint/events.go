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
// Newer drivers recommend a recovery action, such as a reset, a few seconds after an event. On those drivers, the fault
// in DeviceHealth.Event goes through two stages:
//  1. SetEvent stores it as undecided. Its severity is lowered to gpu.Worn, so current runs continue but no new ones
//     start, and its real severity is kept in DeviceHealth.Undecided.
//  2. Decide drops the fault if an action came, and otherwise restores its real severity.
//
// DeviceHealth.FinalEvent holds a second fault, one that stands whatever the driver recommends.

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

// SetFinalEvent stores fault in h.FinalEvent, unless the fault that's already there is at least as severe.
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
	h.SetNotices(eventSource) // with no notices, this removes them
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
// at least as severe. If expectsAction is set, the driver recommends recovery actions for this GPU, so the fault stays
// undecided until Decide is called.
func (h *DeviceHealth) SetEvent(fault gpu.Fault, driverLoadID string, atMS int64, expectsAction bool) {
	h.setDriverLoadID(driverLoadID)

	currentSeverity := cmp.Or(h.Undecided, h.Event.Severity) // Undecided holds the real severity while it's set
	if !fault.Severity.IsWorseThan(currentSeverity) {
		// Keep the earlier fault. If it's still undecided and the new event is of a different kind, restart the wait,
		// so that the driver has time to assess the new event too.
		if expectsAction && h.Undecided != "" && h.Event.Reason != fault.Reason {
			h.EventMS = atMS
		}
		return
	}

	h.Event = fault
	h.EventMS = atMS
	h.Undecided = ""
	if expectsAction {
		h.Undecided = fault.Severity
		h.Event.Severity = gpu.Worn
	}
}

// Decide settles h.Event. If the driver has recommended a recovery action (hasAction), Decide removes the fault,
// because the action alone determines the device's health. Otherwise an undecided fault gets its real severity back.
// An event after untilMS on the boot clock is too recent to settle, and is left alone.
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
