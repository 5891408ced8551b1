package gpuhistory

import (
	"math"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// The Recorder polls each node for the utilization of its GPUs, and this file turns the answers into history. A lane is
// one GPU's row in the timeline, identified by its node and an index. Each minute's samples are combined into a single
// load value for the lane, called a cell.

// sampleInterval is how often each node is sampled.
const sampleInterval = 10 * time.Second

// maxSampleAge is how long a node's latest sample counts as current.
const maxSampleAge = 4 * sampleInterval

// maxClockError is how far a sample's timestamp may be from the server's clock. Beyond that, the sample's times are
// shifted to the server's clock.
const maxClockError = 3 * sampleInterval

// sample is the latest measurement of a node.
type sample struct {
	at      time.Time
	percent map[int]byte     // utilization, keyed by lane
	minute  map[int]*summary // all samples so far in the current minute, keyed by lane
	idle    map[runLane]bool // the GPUs that are idle now
}

// runLane identifies one of a run's GPUs, by run ID and lane index.
type runLane struct {
	run string
	gpu int
}

// isFresh reports whether the sample is recent enough to count as current. x may be nil.
func (x *sample) isFresh(now time.Time) bool { return x != nil && now.Sub(x.at) < maxSampleAge }

// AddSamples records the load and idle time that a node measured. It ignores samples for other nodes' GPUs.
func (s *Store) AddSamples(view state.View, node string, samples []gpu.Sample, now time.Time) {
	s.Observe(view, now) // record new runs first, because the idle spans below refer to them

	lanes := lanesOf(view, node)
	next := &sample{at: now, percent: map[int]byte{}, minute: map[int]*summary{}, idle: map[runLane]bool{}}
	whole := map[int]float64{}  // utilization reported for each whole GPU, keyed by lane
	sliced := map[int]float64{} // utilization added up from each GPU's MIG slices, keyed by lane

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, reading := range samples {
		d := view.Device(reading.UUID)
		index, ok := lanes.indexOf(d)
		utilization, known := reading.Values[gpu.Utilization]
		if !ok || !known || math.IsNaN(utilization) {
			continue
		}

		if d.Parent == "" { // not a MIG slice
			whole[index] = utilization
		} else {
			sliced[index] += utilization * float64(lanes.portionOf(d, index)) / gpu.MilliPerDevice
		}

		for _, span := range idleSpansOf(view, d, &reading, now) {
			span.GPU = index
			next.idle[runLane{span.Run, index}] = true
			s.add(record{Idle: &span})
		}
	}

	// If a GPU reports its own utilization, that overwrites the sum of its slices.
	for index, utilization := range sliced {
		next.percent[index] = toPercent(utilization)
	}
	for index, utilization := range whole {
		next.percent[index] = toPercent(utilization)
	}
	s.addSample(node, next)
}

// toPercent converts a fraction to a whole percentage between 0 and 100.
func toPercent(fraction float64) byte {
	fraction = min(1, max(0, fraction))
	return byte(math.Round(100 * fraction))
}

// addSample replaces a node's latest sample, and updates the cells for the current minute.
func (s *Store) addSample(node string, next *sample) {
	minute := next.at.Truncate(time.Minute)
	if last := s.samples[node]; last != nil {
		if last.at.Truncate(time.Minute).Equal(minute) {
			next.minute = last.minute
		} else {
			s.closeMinute(node, last)
		}
	}
	s.samples[node] = next

	day := model.DayOf(next.at)
	minuteOfDay := int(minute.Sub(day.Start()) / time.Minute)
	for index, percent := range next.percent {
		cells := s.cellsOf(laneKey{node, index}, day, false) // create a new day with one-minute cells
		// Scale the minute to the day's number of cells, in case the day already exists with longer cells.
		cell := &cells[minuteOfDay*len(cells)/minutesPerDay]
		if next.minute[index] == nil {
			// The cell may already hold a load from before a restart. Weight that load by the number of samples that
			// fit in the minute so far.
			earlierSamples := 1 + int64(next.at.Sub(minute)/sampleInterval)
			next.minute[index] = &summary{}
			next.minute[index].add(*cell, earlierSamples)
		}
		next.minute[index].add(cellOf(percent), 1)
		*cell = next.minute[index].cell()
	}
}

// closeMinute queues the load for the minute of a node's last sample, so that the next Save writes it.
func (s *Store) closeMinute(node string, last *sample) {
	if s.file == nil {
		return
	}

	minute := last.at.Truncate(time.Minute).UTC()
	for index, m := range last.minute {
		load := newLoad(laneKey{node, index}, minute, []cell{m.cell()})
		s.unsaved = append(s.unsaved, record{Load: load})
	}
}

// idleSpansOf returns an idle span for each run that's paying for d, if d is idle. The caller fills in the lane. As in
// billing, a sample counts until the next one, and a run with a broken GPU is never idle.
func idleSpansOf(view state.View, d *gpu.Device, reading *gpu.Sample, now time.Time) (spans []Idle) {
	if !reading.IsIdle(reading.At) {
		return nil
	}

	at := reading.At
	if now.Sub(at).Abs() > maxClockError {
		at = now
	}

	for _, holder := range d.Holders {
		run := view.Run(holder.Run)
		running := run != nil && !run.Times.Running.IsZero() && !run.Phase.IsTerminal()
		if !running || view.UnchargedGPU(run) != nil {
			continue
		}

		// The span can't start before the run did, or before one of its GPUs recovered from a fault.
		idleFor := reading.At.Sub(reading.IdleSince)
		from := later(at.Add(-idleFor), run.Times.Assigned)
		for _, held := range run.Devices {
			if other := view.Device(held.UUID); other != nil {
				from = later(from, other.Since)
			}
		}

		spans = append(spans, Idle{
			Run:   run.ID,
			From:  from.Truncate(time.Second).UTC(),
			Until: at.Add(sampleInterval).Truncate(time.Second).UTC(),
		})
	}
	return spans
}
