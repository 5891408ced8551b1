package gpuhistory

import (
	"math"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// A lane is the row of one GPU in the timeline, named by its node and an index. The samples of a minute are combined
// into one value of the lane's load, a cell.

// sampleInterval is the time between two measurements of a node.
const sampleInterval = 10 * time.Second

// maxClockError is the largest difference between the time of a sample and the server's clock at which the times of the
// reading are used unchanged.
const maxClockError = 3 * sampleInterval

// sample is the latest measurement of a node.
type sample struct {
	at      time.Time
	percent map[int]byte     // by lane
	minute  map[int]*summary // of all measurements in the minute of at, by lane
	isIdle  map[runLane]bool // GPUs that are idle now
}

type runLane struct {
	run string
	gpu int
}

// isFresh reports whether the sample describes the present. x may be nil.
func (x *sample) isFresh(now time.Time) bool { return x != nil && now.Sub(x.at) < 4*sampleInterval }

// AddSamples records the load and the idle times that a node has measured. Samples of other nodes' GPUs are ignored.
func (s *Store) AddSamples(view state.View, node string, samples []gpu.Sample, now time.Time) {
	s.Observe(view, now) // record new runs first: the idle spans below refer to them
	lanes := lanesOf(view, node)
	next := &sample{at: now, percent: map[int]byte{}, minute: map[int]*summary{}, isIdle: map[runLane]bool{}}
	whole := map[int]float64{}
	sliced := map[int]float64{}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, r := range samples {
		d := view.Device(r.UUID)
		index, ok := lanes.indexOf(d)
		utilization, known := r.Values[gpu.Utilization]
		if !ok || !known || math.IsNaN(utilization) {
			continue
		}

		if d.Parent == "" {
			whole[index] = utilization
		} else {
			sliced[index] += utilization * float64(lanes.portionOf(d, index)) / gpu.MilliPerDevice
		}

		for _, span := range idleSpansOf(view, d, &r, now) {
			span.GPU = index
			next.isIdle[runLane{span.Run, index}] = true
			s.add(record{Idle: &span})
		}
	}

	for _, utilizations := range []map[int]float64{sliced, whole} {
		for index, utilization := range utilizations {
			next.percent[index] = byte(math.Round(100 * min(1, max(0, utilization))))
		}
	}
	s.addSample(node, next)
}

// addSample replaces the latest sample of a node, and updates the cell of the present minute.
func (s *Store) addSample(node string, next *sample) {
	minute := next.at.Truncate(time.Minute)
	day := model.DayOf(next.at)
	if last := s.samples[node]; last != nil && last.at.Truncate(time.Minute).Equal(minute) {
		next.minute = last.minute
	} else if last != nil {
		s.closeMinute(node, last)
	}

	s.samples[node] = next
	for index, percent := range next.percent {
		cells := s.cellsOf(laneKey{node, index}, day, false)
		cell := &cells[int(minute.Sub(day.Start())/time.Minute)*len(cells)/minutesPerDay]
		if next.minute[index] == nil {
			next.minute[index] = &summary{}
			next.minute[index].add(*cell, 1+int64(next.at.Sub(minute)/sampleInterval)) // keeps a load from before a restart
		}
		next.minute[index].add(cellOf(percent), 1)
		*cell = next.minute[index].cell()
	}
}

// closeMinute keeps the load of the minute of a sample for the next Save.
func (s *Store) closeMinute(node string, x *sample) {
	for index, m := range x.minute {
		if s.file != nil {
			s.unsaved = append(s.unsaved, record{Load: newLoad(laneKey{node, index}, x.at.Truncate(time.Minute).UTC(), []cell{m.cell()})})
		}
	}
}

// idleSpansOf returns a span, without the lane, for each run that pays for an idle device. As in billing, a sample
// counts until the next sample, and a run with a broken GPU isn't idle.
func idleSpansOf(view state.View, d *gpu.Device, r *gpu.Sample, now time.Time) (spans []Idle) {
	if !r.IsIdle(r.At) {
		return nil
	}

	at := r.At
	if now.Sub(at).Abs() > maxClockError {
		at = now
	}

	for _, holder := range d.Holders {
		run := view.Run(holder.Run)
		if run == nil || run.Times.Running.IsZero() || run.Phase.IsTerminal() || view.UnchargedGPU(run) != nil {
			continue
		}

		from := later(at.Add(-r.At.Sub(r.IdleSince)), run.Times.Assigned)
		for _, held := range run.Devices {
			if other := view.Device(held.UUID); other != nil {
				from = later(from, other.Since) // the end of a fault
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
