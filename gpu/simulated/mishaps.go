package simulated

import (
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/message"
)

// period is a part of a cycle that repeats.
type period struct{ from, to, cycle time.Duration }

func (p period) contains(age time.Duration) bool { return p.from <= age%p.cycle && age%p.cycle < p.to }

var (
	idlePeriod  = period{3 * time.Minute, 10 * time.Minute, 30 * time.Minute} // since a run has got the device
	faultPeriod = period{10 * time.Minute, 20 * time.Minute, 2 * time.Hour}   // since the start of the driver
)

var simulatedFault = gpu.Fault{
	Reason:   gpu.ReasonSimulatedFault,
	Severity: gpu.Broken,
	Repair:   gpu.RepairReset,
	Text: message.New("simulated memory error").
		Advise("It clears after 10 minutes or a repair. To turn off simulated faults, set simulate_steady = true in the node's config"),
}

// mishaps makes devices idle and fail from time to time, so that people without GPUs see how berth treats both.
type mishaps struct {
	started time.Time

	mu        sync.Mutex
	heldSince map[string]time.Time // time of the first sample of a held device, by UUID
	resetAt   map[int]time.Time    // by index
}

// EnableMishaps makes held devices idle for some minutes in each half hour, and lets the last of several devices fail for
// some minutes every two hours. Call EnableMishaps before the first Samples.
func (s *Driver) EnableMishaps() {
	s.mishaps = &mishaps{started: s.now(), heldSince: map[string]time.Time{}, resetAt: map[int]time.Time{}}
}

// isIdle reports whether a held device is idle. m may be nil.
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

// isBroken reports whether the device with an index is broken. The only device of a host never fails. m may be nil.
func (m *mishaps) isBroken(index, count int, now time.Time) bool {
	if m == nil || index == 0 || index != count-1 || !faultPeriod.contains(now.Sub(m.started)) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	began := now.Add(faultPeriod.from - now.Sub(m.started)%faultPeriod.cycle)
	return m.resetAt[index].Before(began)
}

// noteReset ends the current fault of the device with an index. m may be nil.
func (m *mishaps) noteReset(index int, now time.Time) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.resetAt[index] = now
	}
}
