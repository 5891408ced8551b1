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
	t.devices.resume(&d) // if the device was excluded because runs kept failing on it, give it another chance
	t.addEventOf("device.cleared", &d, "", t.devices.name(&d)+": faults cleared by "+t.env.Principal)
	return nil
}

// setHealth stores a device's health as reported by its node, and adds events if it has changed.
func (t deviceRules) setHealth(node string, h *model.DeviceHealth) {
	d := devices.Get(t, "id", h.Device)
	if d == nil || d.Node != node {
		return
	}

	d = t.setNotices(d, h.Notices)

	n := *d
	n.Tolerated = h.Tolerated
	if h.HealthCheck != nil {
		result := *h.HealthCheck
		result.At = t.at
		n.HealthCheck = &result
	}

	n.Health = h.Health
	n.Reason = h.Reason
	n.Text = h.Text
	n.Severity = h.Severity
	n.Repair = h.Repair
	n.CanClear = h.CanClear

	// Being tested isn't a fault, but a device that had a fault stays unhealthy until its test is over. A routine
	// reason stands for a normal wait, such as for a test, and causes no event.
	hadFault := d.Health != gpu.Healthy && (d.IsBeingTested() || !gpu.IsRoutine(d.Reason))
	if n.IsBeingTested() && !hadFault {
		n.Health = gpu.Healthy
	}

	sameHealth := d.Health == n.Health && d.Reason == h.Reason && d.Severity == h.Severity
	if sameHealth {
		detailsChanged := d.Message != h.Message || d.Repair != h.Repair || !slices.Equal(d.Tolerated, h.Tolerated)
		if detailsChanged || h.HealthCheck != nil {
			t.put(&n)
		}
		return
	}

	n.Since = t.at
	t.put(&n)
	t.setBrokenReasons(&n)

	healthy := h.Health == gpu.Healthy
	if !gpu.IsRoutine(h.Reason) && (hadFault || !healthy) {
		message := t.name(&n) + ": " + h.Message
		if healthy {
			message = t.name(&n) + " is healthy again"
		}
		t.addEventOf("device."+string(h.Health), &n, h.Reason, message)
	}
	t.addRunFaultEvents(&n)
}

// setNotices stores a device's notices and returns its current row. A notice is a finding that doesn't keep runs off
// the device. Each notice with a new reason gets an event.
func (t deviceRules) setNotices(d *gpu.Device, notices []gpu.Notice) *gpu.Device {
	if slices.Equal(d.Notices, notices) {
		return d
	}

	n := *d
	n.Notices = notices
	t.put(&n)

	for _, notice := range notices {
		known := slices.ContainsFunc(d.Notices, func(old gpu.Notice) bool { return old.Reason == notice.Reason })
		if !known {
			t.addEventOf("device.notice", &n, notice.Reason, t.name(&n)+": "+notice.Message)
		}
	}
	return &n
}
