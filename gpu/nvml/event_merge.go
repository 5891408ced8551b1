package nvml

import (
	"maps"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
)

// sameIncident is the longest time between two reports of one error, or between an error and its consequence.
const sameIncident = time.Minute

// merger combines GPU events from the kernel log with those from NVML, NVIDIA's driver library. Most of the driver's
// numbered errors (Xids) are reported by both sources, and must be counted only once.
type merger struct {
	unmatched map[gpuError]surplus
	// lastError is when each GPU last had an error other than faults.CleanupXid, keyed by UUID.
	lastError map[string]time.Time
}

// gpuError identifies one Xid on one GPU.
type gpuError struct {
	gpu  string // UUID
	code uint64
}

// surplus counts the errors that only one source has reported so far. The count is positive if the kernel log is ahead,
// and negative if NVML is ahead.
type surplus struct {
	count int
	at    time.Time // when count last changed
}

// The amounts that an error from each source adds to surplus.count.
const (
	logSign  = +1
	nvmlSign = -1
)

func newMerger() *merger {
	return &merger{unmatched: map[gpuError]surplus{}, lastError: map[string]time.Time{}}
}

// merge marks duplicates, and collapses identical events into one.
//
// The caller must read the log after NVML. The driver writes to the log first, so every error in fromNVML has then been
// seen in the log, and the log's more detailed version is the one that counts.
func (m *merger) merge(fromLog, fromNVML []gpu.Event, host *gpu.Inventory, now time.Time) []gpu.Event {
	maps.DeleteFunc(m.unmatched, func(_ gpuError, s surplus) bool { return now.Sub(s.at) > sameIncident })

	var events []gpu.Event
	for _, e := range fromLog {
		if !e.IsDuplicate && !e.IsOld {
			e.IsDuplicate = m.match(&e, host, logSign, now)
		}
		events = append(events, e)
	}

	for _, e := range fromNVML {
		e.IsDuplicate = m.match(&e, host, nvmlSign, now)

		// For some Xids, the meaning depends on details that only the log has. NVML's duplicate lacks them, so drop it.
		misleading := e.IsDuplicate && faults.NeedsDetails(e.Code)
		if !misleading {
			events = append(events, e)
		}
	}

	m.silenceCleanups(events, host, now)
	return combineEqual(events)
}

// match counts an Xid error, and reports whether the other source has already reported it. sign is logSign or nvmlSign,
// depending on where e came from.
func (m *merger) match(e *gpu.Event, host *gpu.Inventory, sign int, now time.Time) bool {
	if e.Kind != gpu.EventError {
		return false
	}
	key := gpuError{host.GPUOf(e.UUID), e.Code}
	before := m.unmatched[key].count
	m.unmatched[key] = surplus{before + sign, now}
	return before*sign < 0 // opposite signs mean that the other source was ahead
}

// silenceCleanups avoids blaming a user's program for another error's side effect. faults.CleanupXid means that the
// driver terminated a program. If the same GPU has recently had another error, that error is the real cause, so
// silenceCleanups removes the blame from the event.
func (m *merger) silenceCleanups(events []gpu.Event, host *gpu.Inventory, now time.Time) {
	// Record the possible causes first, because a cause may come after its cleanup in events.
	for i := range events {
		e := &events[i]
		programError := e.ProgramError != gpu.Fault{} && e.Code != faults.CleanupXid
		isCause := e.Fault != gpu.Fault{} || programError
		if isCause && !e.IsOld {
			m.lastError[host.GPUOf(e.UUID)] = now
		}
	}

	for i := range events {
		e := &events[i]
		if e.Kind != gpu.EventError || e.Code != faults.CleanupXid {
			continue
		}
		lastError := m.lastError[host.GPUOf(e.UUID)]
		if now.Sub(lastError) <= sameIncident {
			e.ProgramError = gpu.Fault{}
			e.IfRepeated = gpu.Notice{}
		}
	}
}

// combineEqual collapses events that differ only in their time into the first one, and counts the rest in its Repeats.
func combineEqual(events []gpu.Event) (combined []gpu.Event) {
	positions := map[gpu.Event]int{}
	for _, e := range events {
		key := e
		key.At = time.Time{}
		if i, ok := positions[key]; ok {
			combined[i].Repeats++
			continue
		}
		positions[key] = len(combined)
		combined = append(combined, e)
	}
	return combined
}
