// Package samples measures a node's GPUs and runs (running containers). It keeps the last hour of measurements, using
// a fixed amount of memory for each run and GPU.
package samples

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/model"
)

// Interval is the time between measurements. All runs and GPUs are measured on the same schedule, so that their
// histories line up.
const Interval = 10 * time.Second

// historyLength is the number of intervals in an hour.
const historyLength = int64(time.Hour / Interval)

// maxAge is how old a measurement can be and still count as current.
const maxAge = 3 * Interval

// storedQuantities lists the quantities that the Store keeps a history of. model.RunMemoryUsed is covered too, because
// it has the same value as gpu.MemoryUsed.
var storedQuantities = []gpu.Quantity{
	gpu.Utilization, gpu.MemoryUsed, gpu.MemoryTotal, gpu.Power, gpu.Temperature,
	model.RunCPU, model.RunMemoryLimit,
}

// Store holds the measurements of runs and GPUs, keyed by run ID or GPU UUID. It's safe for concurrent use.
type Store struct {
	start time.Time // when interval 0 began; intervals are numbered consecutively from there

	mu     sync.Mutex
	series map[string]*series
}

// series holds the measurements of one run or GPU.
type series struct {
	// first and last are the interval numbers of the first and latest measurements.
	first, last int64
	// history has a ring buffer for each quantity, indexed by interval number modulo historyLength. NaN means
	// unknown.
	history  map[gpu.Quantity]*[historyLength]float32
	latest   map[gpu.Quantity]float64
	latestAt time.Time
}

// New returns an empty Store.
func New() *Store { return &Store{start: time.Now(), series: map[string]*series{}} }

// interval returns the number of the interval that contains a time.
func (s *Store) interval(at time.Time) int64 { return int64(at.Sub(s.start) / Interval) }

// UntilNext returns the time until the next interval begins.
func (s *Store) UntilNext() time.Duration { return Interval - time.Since(s.start)%Interval }

// Add stores the current measurements of a run or GPU. Leave unknown quantities out of values.
func (s *Store) Add(id string, values map[gpu.Quantity]float64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	current := s.interval(now)
	x := s.series[id]
	if x == nil {
		// Take the opportunity to drop the series that haven't been measured for an hour.
		maps.DeleteFunc(s.series, func(_ string, other *series) bool { return other.last <= current-historyLength })

		// Start last one interval back, because advance moves it forward below.
		x = &series{first: current, last: current - 1, history: map[gpu.Quantity]*[historyLength]float32{}}
		s.series[id] = x
	}

	x.latest = values
	x.latestAt = now
	x.advance(current)
	for _, q := range storedQuantities {
		if value, known := values[q]; known {
			x.store(q, value)
		}
	}
}

// advance moves x.last forward to the given interval, and marks the values in the new intervals as unknown.
func (x *series) advance(to int64) {
	for i := max(x.last+1, to-historyLength+1); i <= to; i++ {
		for _, values := range x.history {
			values[i%historyLength] = float32(math.NaN())
		}
	}
	x.last = to
}

// store sets a quantity's value for the latest interval.
func (x *series) store(q gpu.Quantity, value float64) {
	values := x.history[q]
	if values == nil {
		values = new([historyLength]float32)
		for i := range values {
			values[i] = float32(math.NaN())
		}
		x.history[q] = values
	}
	values[x.last%historyLength] = float32(value)
}

// Remove deletes all measurements of a run or GPU.
func (s *Store) Remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.series, id)
}

// Latest returns the current measurements of a run or GPU and when they were taken, or nil if there are none from the
// last 30 seconds. The caller must not modify the map.
func (s *Store) Latest(id string) (map[gpu.Quantity]float64, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.series[id]
	if x == nil || time.Since(x.latestAt) > maxAge {
		return nil, time.Time{}
	}
	return x.latest, x.latestAt
}

// Mean returns the mean of a run's or GPU's quantity over the most recent span of time. Unknown values count as 0.
func (s *Store) Mean(id string, q gpu.Quantity, span time.Duration) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	x := s.series[id]
	if x == nil || time.Since(x.latestAt) > maxAge {
		return 0
	}

	count := int64(span / Interval)
	recent := x.values(x.last-count+1, x.last)
	var sum float64
	for _, value := range recent[q] {
		if value != nil {
			sum += float64(*value)
		}
	}
	return sum / float64(count)
}

// History returns the last hour of measurements for a run or GPU, along with those of the given devices at the same
// times.
func (s *Store) History(id string, devices ...string) model.MetricsHistory {
	s.mu.Lock()
	defer s.mu.Unlock()

	h := model.MetricsHistory{Times: []int64{}, Values: model.MetricSeries{}}
	x := s.series[id]
	if x == nil {
		return h
	}

	now := time.Now()
	current := s.interval(now)
	from := max(x.first, current-historyLength+1)
	to := x.last

	// Recompute the start time from the monotonic clock, because the wall clock may have been adjusted since s.start.
	start := now.Add(-now.Sub(s.start))
	for i := from; i <= to; i++ {
		at := start.Add(time.Duration(i) * Interval)
		h.Times = append(h.Times, at.Unix())
	}

	h.Values = x.values(from, to)
	for _, uuid := range devices {
		if device := s.series[uuid]; device != nil {
			h.GPUs = append(h.GPUs, model.DeviceHistory{UUID: uuid, Values: device.values(from, to)})
		}
	}
	return h
}

// values returns the measurements for the intervals in [from, to], with nil for unknown values. A quantity with no
// known values in that range is left out.
func (x *series) values(from, to int64) model.MetricSeries {
	// Only this part of the range is in the ring buffers.
	first := max(from, x.first, x.last-historyLength+1)
	last := min(to, x.last)

	out := model.MetricSeries{}
	for q, history := range x.history {
		values := make([]*float32, max(0, to-from+1))
		for i := first; i <= last; i++ {
			value := history[i%historyLength]
			if !math.IsNaN(float64(value)) {
				values[i-from] = &value
			}
		}
		if slices.ContainsFunc(values, func(v *float32) bool { return v != nil }) {
			out[q] = values
		}
	}
	return out
}
