package nvml

import (
	"slices"
	"time"

	"berth/gpu"
)

// UnansweredFor implements [gpu.Driver]. The agent holds this time back from billing, because the device may be broken.
// After a hang, the time counts from the first call that hung, until the device answers again. Otherwise the result is
// the age of the oldest call that the child process is making to NVML.
func (d *Driver) UnansweredFor(uuid string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	since := d.unansweredSince()
	if at := slices.IndexFunc(d.devices.Known, func(info gpu.Info) bool { return info.UUID == uuid }); at >= 0 {
		if f := d.devices.failed[d.devices.indexOf(&d.devices.Known[at])]; f != nil && !f.hangBegan.IsZero() {
			since = f.hangBegan
		}
	}
	return time.Since(since)
}

// unansweredSince returns when the oldest call without an answer began, or else the present time. The caller holds mu.
func (d *Driver) unansweredSince() time.Time {
	since := time.Now()
	if !d.devices.hangBegan.IsZero() {
		return d.devices.hangBegan
	}
	if d.child == nil || d.child.failure() != nil {
		return since
	}

	d.child.mu.Lock()
	defer d.child.mu.Unlock()

	for _, p := range d.child.pending {
		due := p.current.began
		if p.current.GPU == noGPU { // the call may be the wait for events, which normally takes WatchInterval
			due = due.Add(d.cfg.WatchInterval)
		}
		// A request with IsWaiting waits for another request, not for NVML.
		if !p.current.IsWaiting && due.Before(since) {
			since = due
		}
	}
	return since
}
