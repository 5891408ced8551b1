package simulated

import (
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/message"
)

// period is a window that recurs once per cycle. from and to are offsets from the start of the cycle.
type period struct{ from, to, cycle time.Duration }

// contains reports whether age, measured from the start of the first cycle, falls within the period.
func (p period) contains(age time.Duration) bool {
	offset := age % p.cycle
	return p.from <= offset && offset < p.to
}

var (
	// idlePeriod is when a held device (one that's assigned to a workload) goes idle, measured from the assignment.
	idlePeriod = period{from: 3 * time.Minute, to: 10 * time.Minute, cycle: 30 * time.Minute}
	// faultPeriod is when the last device fails, measured from the time that the driver started.
	faultPeriod = period{from: 10 * time.Minute, to: 20 * time.Minute, cycle: 2 * time.Hour}
)

var simulatedFault = gpu.Fault{
	Reason:   gpu.ReasonSimulatedFault,
	Severity: gpu.Broken,
	Repair:   gpu.RepairReset,
	Text: message.New("simulated memory error").
		Advise("It clears after 10 minutes or a repair. To turn off simulated faults, set simulate_steady = true in the node's config"),
}

// mishaps makes devices go idle and fail from time to time, so that people without GPUs can see how berth handles both.
type mishaps struct {
	started time.Time

	mu        sync.Mutex
	heldSince map[string]time.Time // when each held device was first sampled, keyed by UUID
	resetAt   map[int]time.Time    // when each device was last reset, keyed by index
}

// EnableMishaps makes held devices go idle for a few minutes every half hour. If there are several devices, it also
// makes the last one fail for a few minutes every two hours. Call it before the first call to Samples.
func (s *Driver) EnableMishaps() {
	s.mishaps = &mishaps{started: s.now(), heldSince: map[string]time.Time{}, resetAt: map[int]time.Time{}}
}

// isIdle reports whether a device is held but idle. It also tracks how long the device has been held, so call it for
// every sample. m may be nil.
func (m *mishaps) isIdle(uuid string, held bool, now time.Time) bool {
	if m == nil {
		return false
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if !held {
		delete(m.heldSince, uuid)
		return false
	}

	if m.heldSince[uuid].IsZero() {
		m.heldSince[uuid] = now
	}
	return idlePeriod.contains(now.Sub(m.heldSince[uuid]))
}

// isBroken reports whether a device is broken, given its index and the number of devices. Only the last device fails,
// and never if it's the only one. m may be nil.
func (m *mishaps) isBroken(index, count int, now time.Time) bool {
	if m == nil || index == 0 || index != count-1 {
		return false
	}

	age := now.Sub(m.started)
	if !faultPeriod.contains(age) {
		return false
	}

	// A reset clears the fault for the rest of this cycle.
	m.mu.Lock()
	defer m.mu.Unlock()
	faultStart := now.Add(faultPeriod.from - age%faultPeriod.cycle)
	return m.resetAt[index].Before(faultStart)
}

// noteReset clears the current fault of the device with the given index. m may be nil.
func (m *mishaps) noteReset(index int, now time.Time) {
	if m == nil {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.resetAt[index] = now
}
