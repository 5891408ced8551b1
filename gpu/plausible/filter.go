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

// Filter remembers, for the devices of a host, the latest values that have passed its checks: the "believed" values. The
// zero value is ready for use. Start again with it when the driver is reloaded. Filter isn't safe for concurrent use.
type Filter struct {
	listed     gpu.Inventory    // the latest result of Inventory
	identities map[int]identity // of the first possible description of each GPU, by index
	changes    map[string]change
	impossible map[int]*impossibleGPU // by index
	series     map[string]map[gpu.Quantity]*series
}

// validUUID matches the UUIDs that can be part of commands, paths and labels of metrics.
var validUUID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9/-]{0,95}$`)

// holdTime is for how long the last believed value replaces values that aren't believed.
const holdTime = 30 * time.Second

// noticeHold is for how long a quantity must have possible values until its notice (a warning for operators) ends.
var noticeHold = flap.Rule{FirstHold: 10 * time.Minute}

// series has the recent samples of one quantity of one device.
type series struct {
	believed        sample    // the latest sample that has passed the filter
	jumped          sample    // a sample far from believed, which passes only if a later sample confirms it
	impossibleSince time.Time // zero: the latest value was possible
	notice          flap.History
}

// sample is a value with its time. The zero value is no sample.
type sample struct {
	value float64
	at    time.Time
}

// add returns the value to use in place of a new sample; false: the value is unknown.
func (s *series) add(next sample, l limits, possible bool) (float64, bool) {
	isJump := !s.believed.at.IsZero() && l.isJump(s.believed.value, next.value)
	confirmsJump := !s.jumped.at.IsZero() && l.confirms(s.believed.value, s.jumped.value, next.value)
	switch {
	case !possible && s.impossibleSince.IsZero():
		s.impossibleSince = next.at
	case !possible:
	case !isJump, confirmsJump && next.at.Sub(s.jumped.at) >= time.Second:
		*s = series{believed: next, notice: s.notice}
	default:
		if !confirmsJump {
			s.jumped = next
		}
		s.impossibleSince = time.Time{}
	}
	return s.believed.value, !s.believed.at.IsZero() && next.at.Sub(s.believed.at) < holdTime
}

// updateNotice reports whether the quantity has a notice after its latest sample.
func (s *series) updateNotice(now time.Time) bool {
	return s.notice.Observe(noticeHold, now, !s.impossibleSince.IsZero() && now.Sub(s.impossibleSince) >= holdTime)
}

// Samples returns the samples with believable values only. For holdTime, the last believed value takes the place of an
// impossible value or a jump, so that one bad sample ends no idle period and no fault. A device that goes on giving
// impossible values gets a notice.
func (f *Filter) Samples(list []gpu.Sample) []gpu.Sample {
	list = withDistinctUUIDs(list, func(r gpu.Sample) string { return r.UUID })
	if f.series == nil {
		f.series = map[string]map[gpu.Quantity]*series{}
	}
	maps.DeleteFunc(f.series, func(uuid string, _ map[gpu.Quantity]*series) bool {
		return !slices.ContainsFunc(list, func(r gpu.Sample) bool { return r.UUID == uuid })
	})
	for i := range list {
		f.filterSample(&list[i])
	}
	return slices.DeleteFunc(list, func(r gpu.Sample) bool { return len(r.Values) == 0 })
}

func (f *Filter) filterSample(r *gpu.Sample) {
	if f.series[r.UUID] == nil {
		f.series[r.UUID] = map[gpu.Quantity]*series{}
	}

	all, memoryMiB := f.series[r.UUID], f.memoryOf(r.UUID)
	values := map[gpu.Quantity]float64{}
	hasNotice := false
	for q, value := range r.Values {
		if all[q] == nil {
			all[q] = &series{}
		}
		if believed, ok := all[q].add(sample{value, r.At}, limitsOf(q), isPossible(q, r.Values, memoryMiB)); ok {
			values[q] = believed
		}
		hasNotice = all[q].updateNotice(r.At) && !limitsOf(q).isOftenWrong || hasNotice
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

// memoryOf returns the believed size of a device's memory in MiB; 0: unknown.
func (f *Filter) memoryOf(uuid string) int64 {
	if d := findDevice(f.listed.Devices, uuid); d != nil {
		return d.MemoryMiB
	}
	return 0
}

// isPossibleUse reports whether so much of a device's memory can be in use.
func (f *Filter) isPossibleUse(uuid string, usedMiB int64) bool {
	size := f.memoryOf(uuid)
	return 0 <= usedMiB && usedMiB <= maxMemoryMiB && (size == 0 || usedMiB <= size)
}

// UsedMemory returns the list without impossible values.
func (f *Filter) UsedMemory(list []gpu.MemoryUse) []gpu.MemoryUse {
	list = withDistinctUUIDs(list, func(u gpu.MemoryUse) string { return u.UUID })
	return slices.DeleteFunc(list, func(u gpu.MemoryUse) bool { return !f.isPossibleUse(u.UUID, u.UsedMiB) })
}

// maxPID is the highest process id of Linux.
const maxPID = 1 << 22

// Processes returns the list without impossible processes. An impossible amount of memory becomes unknown.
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
	return slices.DeleteFunc(list, func(e gpu.Event) bool { return !validUUID.MatchString(e.UUID) || e.Code > math.MaxUint16 })
}

// withDistinctUUIDs returns the entries with a valid UUID that no other entry has. If two entries have the same UUID,
// either entry may be wrong.
func withDistinctUUIDs[T any](list []T, uuidOf func(T) string) []T {
	counts := map[string]int{}
	for _, entry := range list {
		counts[uuidOf(entry)]++
	}
	return slices.DeleteFunc(slices.Clone(list), func(entry T) bool { return counts[uuidOf(entry)] > 1 || !validUUID.MatchString(uuidOf(entry)) })
}
