package nvml

import (
	"slices"
	"time"

	"berth/gpu"
)

// UnansweredFor implements [gpu.Driver]. The agent withholds this time from billing, because the device may be broken.
// After a hang, it counts from the first call that hung until the device responds again. Otherwise, it's the age of the
// child's oldest outstanding NVML call.
func (d *Driver) UnansweredFor(uuid string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	since := d.unansweredSince()
	i := slices.IndexFunc(d.devices.Known, func(info gpu.Info) bool { return info.UUID == uuid })
	if i >= 0 {
		gpuIndex := d.devices.indexOf(&d.devices.Known[i])
		f := d.devices.failed[gpuIndex]
		if f != nil && !f.hangStart.IsZero() {
			since = f.hangStart
		}
	}
	return time.Since(since)
}

// unansweredSince returns when the oldest outstanding call started, or the current time if there is none.
// d.mu must be held.
func (d *Driver) unansweredSince() time.Time {
	since := time.Now()
	if !d.devices.hangStart.IsZero() {
		return d.devices.hangStart
	}
	if d.child == nil || d.child.failure() != nil {
		return since
	}

	d.child.mu.Lock()
	defer d.child.mu.Unlock()

	for _, p := range d.child.pending {
		due := p.current.started
		if p.current.GPU == noGPU {
			// This call may be waiting for events, which normally takes WatchInterval.
			due = due.Add(d.cfg.WatchInterval)
		}
		// A request with IsWaiting is waiting for another request, not for NVML.
		if !p.current.IsWaiting && due.Before(since) {
			since = due
		}
	}
	return since
}
