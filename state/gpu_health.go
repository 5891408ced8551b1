package state

import (
	"slices"

	"berth/gpu"
	"berth/model"
)

// ClearDevice tells a device's node to clear the faults that are known only from past driver events or failed runs.
// Faults that the driver still reports remain.
type ClearDevice struct {
	UUID string `cbor:"1,keyasint"`
}

func (c *ClearDevice) apply(t *entryTx) error {
	old, err := t.devices.require(c.UUID)
	if err != nil {
		return err
	}

	d := *old
	d.Cleared = t.epoch() // the node clears its faults when it sees this value change
	t.devices.put(&d)

	// If the device was suspended because runs kept failing on it, give it another chance.
	t.devices.resume(&d)
	t.addEventOf("device.cleared", &d, "", t.devices.name(&d)+": faults cleared by "+t.env.Principal)
	return nil
}

// setHealth stores a device's health as reported by its node, and adds events if it has changed.
func (t deviceRules) setHealth(node string, report *model.DeviceHealth) {
	old := devices.Get(t, "id", report.Device)
	if old == nil || old.Node != node {
		return
	}

	old = t.setNotices(old, report.Notices)

	updated := *old
	updated.Tolerated = report.Tolerated
	if report.HealthCheck != nil {
		result := *report.HealthCheck
		result.At = t.at
		updated.HealthCheck = &result
	}

	updated.Health = report.Health
	updated.Reason = report.Reason
	updated.Text = report.Text
	updated.Severity = report.Severity
	updated.Repair = report.Repair
	updated.CanClear = report.CanClear

	// A node reports a device as unhealthy while it's being tested. That alone isn't a fault, so store the device as
	// healthy. A device that already had a fault stays unhealthy until the test is over.
	hadFault := hasStoredFault(old)
	if updated.IsBeingTested() && !hadFault {
		updated.Health = gpu.Healthy
	}

	// If only the details have changed, store them without an event.
	sameHealth := old.Health == updated.Health && old.Reason == report.Reason && old.Severity == report.Severity
	if sameHealth {
		detailsChanged := old.Message != report.Message || old.Repair != report.Repair ||
			!slices.Equal(old.Tolerated, report.Tolerated)
		if detailsChanged || report.HealthCheck != nil {
			t.put(&updated)
		}
		return
	}

	updated.Since = t.at
	t.put(&updated)
	t.setBrokenReasons(&updated) // tells billing why the device's runs aren't being charged, if it's broken

	// Announce a new fault or the recovery from one, but not a routine wait, such as for a test.
	if !gpu.IsRoutine(report.Reason) {
		event := "device." + string(report.Health)
		if report.Health != gpu.Healthy {
			t.addEventOf(event, &updated, report.Reason, t.name(&updated)+": "+report.Message)
		} else if hadFault {
			t.addEventOf(event, &updated, report.Reason, t.name(&updated)+" is healthy again")
		}
	}
	t.addRunFaultEvents(&updated)
}

// hasStoredFault reports whether a stored device has a real fault, as opposed to being healthy or in a routine wait,
// such as for its NVLinks to come up.
func hasStoredFault(d *gpu.Device) bool {
	if d.Health == gpu.Healthy {
		return false
	}
	if d.IsBeingTested() {
		return true // setHealth stores a device under test as unhealthy only if it had a fault before the test
	}
	return !gpu.IsRoutine(d.Reason)
}

// setNotices stores a device's notices and returns the updated device. A notice is a minor problem that doesn't keep
// runs off the device. It adds an event for each notice whose reason is new.
func (t deviceRules) setNotices(d *gpu.Device, notices []gpu.Notice) *gpu.Device {
	if slices.Equal(d.Notices, notices) {
		return d
	}

	updated := *d
	updated.Notices = notices
	t.put(&updated)

	for _, notice := range notices {
		known := slices.ContainsFunc(d.Notices, func(old gpu.Notice) bool { return old.Reason == notice.Reason })
		if !known {
			t.addEventOf("device.notice", &updated, notice.Reason, t.name(&updated)+": "+notice.Message)
		}
	}
	return &updated
}
