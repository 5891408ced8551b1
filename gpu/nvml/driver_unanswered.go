package nvml

import (
	"slices"
	"time"

	"berth/gpu"
)

// UnansweredFor implements [gpu.Driver]. It returns how long the driver has gone without answering for a device. The
// node's agent holds this time back from billing, because the device may be broken.
//
// After a hang, the time runs from the first call that hung until the device responds again. Otherwise, it's the age of
// the oldest outstanding call in the child process that calls NVML.
func (d *Driver) UnansweredFor(uuid string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	since := d.unansweredSince()

	// If this device's own GPU has hung, count from that hang instead.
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

// unansweredSince returns when the driver stopped answering: the start of the first hung call, or else of the oldest
// outstanding call. If there is neither, it returns the current time. d.mu must be held.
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
			// A call that involves no GPU may be waiting for events, so don't count its first WatchInterval.
			due = due.Add(d.cfg.WatchInterval)
		}
		// Skip a request that's queued behind another one (IsWaiting), because it isn't waiting for NVML.
		if !p.current.IsWaiting && due.Before(since) {
			since = due
		}
	}
	return since
}
