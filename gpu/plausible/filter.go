// Package plausible filters impossible values and one-off spikes out of driver responses. It's vendor-neutral and never
// reads a clock.
package plausible

import (
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"berth/gpu"
	"berth/gpu/flap"
	"berth/internal/message"
)

// Filter checks a GPU driver's responses, and remembers the latest values that passed for each of a host's devices.
// These are called the believed values. A value is rejected if it's impossible, such as a negative temperature. It's
// also held back if it's a jump: a possible value that's too far from the believed one to accept without confirmation.
//
// The zero value is ready to use. Start over with a new Filter when the driver is reloaded. Filter isn't safe for
// concurrent use.
type Filter struct {
	listed     gpu.Inventory                       // the latest result of Inventory
	identities map[int]identity                    // taken from each GPU's first valid description, keyed by index
	changes    map[string]change                   // changes that aren't believed yet, keyed by UUID
	impossible map[int]*impossibleGPU              // keyed by index
	series     map[string]map[gpu.Quantity]*series // keyed by UUID
}

// validUUID matches UUIDs that are safe to use in commands, paths and metric labels.
var validUUID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9/-]{0,95}$`)

// holdTime is how long the last believed value stands in for rejected ones.
const holdTime = 30 * time.Second

// noticeHold keeps a notice (a warning for operators) raised until the quantity's values have been valid for a while.
var noticeHold = flap.Rule{FirstHold: 10 * time.Minute}

// series tracks the recent samples of one quantity on one device.
//
// For example, suppose that 40 is believed, and that 90 is far enough from it to be a jump. With a sample every second:
//
//	samples: 40 90 41 90 91
//	reports: 40 40 41 41 91
//
// The first 90 is a spike and is forgotten. The second is held back too, but then 91 confirms it.
type series struct {
	// believed is the latest sample that passed the filter.
	believed sample
	// jumped is a sample far from believed. The jump is accepted only if a later sample confirms it.
	jumped sample
	// impossibleSince is when the current run of impossible values started, or zero if the latest value was possible.
	impossibleSince time.Time
	notice          flap.History // decides when the quantity's notice clears
}

// sample is a value and the time it was measured. The zero value means that there is no sample.
type sample struct {
	value float64
	at    time.Time
}

// add records a new sample, and returns the value to report for it. possible says whether the sample's value is
// possible at all. add returns false if there is no recent believed value to report.
func (s *series) add(next sample, l limits, possible bool) (float64, bool) {
	if possible {
		s.impossibleSince = time.Time{}
		s.believeOrHold(next, l)
	} else if s.impossibleSince.IsZero() {
		s.impossibleSince = next.at
	}

	recent := !s.believed.at.IsZero() && next.at.Sub(s.believed.at) < holdTime
	return s.believed.value, recent
}

// believeOrHold believes a possible sample, unless it's a jump. A jump is held back until a sample at least a second
// later confirms it.
func (s *series) believeOrHold(next sample, l limits) {
	isJump := !s.believed.at.IsZero() && l.isJump(s.believed.value, next.value)
	if isJump {
		confirmsHeldJump := !s.jumped.at.IsZero() && l.confirms(s.believed.value, s.jumped.value, next.value)
		if !confirmsHeldJump {
			s.jumped = next // a new jump, which needs its own confirmation
			return
		}
		if next.at.Sub(s.jumped.at) < time.Second {
			return // too soon to count as a confirmation
		}
	}

	s.believed = next
	s.jumped = sample{}
}

// updateNotice reports whether the quantity should have a notice after its latest sample.
func (s *series) updateNotice(now time.Time) bool {
	persistent := !s.impossibleSince.IsZero() && now.Sub(s.impossibleSince) >= holdTime
	return s.notice.Observe(noticeHold, now, persistent)
}

// Samples returns the samples with only their believable values. For up to holdTime, the last believed value stands in
// for an impossible value or a jump, so that one bad sample doesn't end an idle period or clear a fault. A device that
// keeps reporting impossible values gets a notice.
func (f *Filter) Samples(list []gpu.Sample) []gpu.Sample {
	list = withDistinctUUIDs(list, func(r gpu.Sample) string { return r.UUID })
	if f.series == nil {
		f.series = map[string]map[gpu.Quantity]*series{}
	}

	// Forget the devices that are no longer sampled.
	maps.DeleteFunc(f.series, func(uuid string, _ map[gpu.Quantity]*series) bool {
		return !slices.ContainsFunc(list, func(r gpu.Sample) bool { return r.UUID == uuid })
	})

	for i := range list {
		f.filterSample(&list[i])
	}
	return slices.DeleteFunc(list, func(r gpu.Sample) bool { return len(r.Values) == 0 })
}

// filterSample replaces r's values with believed ones, and adds a notice if they keep being impossible.
func (f *Filter) filterSample(r *gpu.Sample) {
	if f.series[r.UUID] == nil {
		f.series[r.UUID] = map[gpu.Quantity]*series{}
	}

	byQuantity := f.series[r.UUID]
	memoryMiB := f.memoryOf(r.UUID)

	values := map[gpu.Quantity]float64{}
	hasNotice := false
	for q, value := range r.Values {
		s := byQuantity[q]
		if s == nil {
			s = &series{}
			byQuantity[q] = s
		}

		l := limitsOf(q)
		possible := isPossible(q, r.Values, memoryMiB)
		believed, ok := s.add(sample{value, r.At}, l, possible)
		if ok {
			values[q] = believed
		}

		needsNotice := s.updateNotice(r.At)
		if needsNotice && !l.oftenWrong {
			hasNotice = true
		}
	}

	r.Values = values
	if hasNotice {
		r.Notices = append(r.Notices, gpu.Notice{
			Reason: "impossible_samples",
			Text: message.New("ignoring implausible metrics from the GPU driver").
				Advise("Check the kernel log for errors and update the driver"),
		})
	}
}

// memoryOf returns a device's memory size in MiB according to the filtered inventory, or 0 if it's unknown.
func (f *Filter) memoryOf(uuid string) int64 {
	if d := findDevice(f.listed.Devices, uuid); d != nil {
		return d.MemoryMiB
	}
	return 0
}

// isPossibleUse reports whether usedMiB of a device's memory could be in use.
func (f *Filter) isPossibleUse(uuid string, usedMiB int64) bool {
	if usedMiB < 0 || usedMiB > maxMemoryMiB {
		return false
	}
	sizeMiB := f.memoryOf(uuid)
	sizeUnknown := sizeMiB == 0
	return sizeUnknown || usedMiB <= sizeMiB
}

// UsedMemory returns the list without impossible values.
func (f *Filter) UsedMemory(list []gpu.MemoryUse) []gpu.MemoryUse {
	list = withDistinctUUIDs(list, func(u gpu.MemoryUse) string { return u.UUID })
	return slices.DeleteFunc(list, func(u gpu.MemoryUse) bool { return !f.isPossibleUse(u.UUID, u.UsedMiB) })
}

// maxPID is the highest process ID that Linux allows.
const maxPID = 1 << 22

// Processes returns the list without entries that have an impossible PID or UUID. It sets impossible memory use to 0,
// which means unknown.
func (f *Filter) Processes(list []gpu.Process) (possible []gpu.Process) {
	for _, p := range list {
		if !f.isPossibleUse(p.UUID, p.UsedMiB) {
			p.UsedMiB = 0
		}
		if 0 < p.PID && p.PID <= maxPID && validUUID.MatchString(p.UUID) {
			possible = append(possible, p)
		}
	}
	return possible
}

// Events returns the list without events that have an impossible UUID or code.
func Events(list []gpu.Event) []gpu.Event {
	return slices.DeleteFunc(list, func(e gpu.Event) bool {
		return !validUUID.MatchString(e.UUID) || e.Code > math.MaxUint16
	})
}

// withDistinctUUIDs returns the entries whose UUID is valid and unique. If two entries share a UUID, both are dropped,
// because either one may be wrong.
func withDistinctUUIDs[T any](list []T, uuidOf func(T) string) []T {
	counts := map[string]int{}
	for _, entry := range list {
		counts[uuidOf(entry)]++
	}
	return slices.DeleteFunc(slices.Clone(list), func(entry T) bool {
		uuid := uuidOf(entry)
		return counts[uuid] > 1 || !validUUID.MatchString(uuid)
	})
}
