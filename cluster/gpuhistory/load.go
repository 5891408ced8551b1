package gpuhistory

import (
	"slices"
	"time"

	"berth/model"
	"berth/model/timeline"
)

// A GPU's load (its utilization) on a UTC day is stored as a list of cells, one per minute. Once the whole day is older
// than fineRetention, it's downsampled to "coarse" cells, one per 15 minutes. The length of a day's list tells which
// resolution it has.
const (
	minutesPerDay = 24 * 60
	coarseMinutes = 15
	coarseCells   = minutesPerDay / coarseMinutes
	fineRetention = 48 * time.Hour
)

// Load is a GPU's utilization over consecutive minutes.
type Load struct {
	Node     string    `json:"node"`
	GPU      int       `json:"gpu"`
	From     time.Time `json:"from"`
	IsCoarse bool      `json:"thin,omitempty"` // each value covers 15 minutes instead of one
	Percent  []byte    `json:"percent"`        // the mean, or timeline.UnknownLoad
	Min      []byte    `json:"min,omitempty"`  // defaults to the mean
	Max      []byte    `json:"max,omitempty"`  // defaults to the mean
}

// cell is the utilization over a span of time, in percent. It keeps the extremes too, because a mean hides bursts
// and stalls.
type cell struct{ mean, low, high byte }

var unknownCell = cellOf(timeline.UnknownLoad)

func cellOf(percent byte) cell { return cell{percent, percent, percent} }

// newLoad returns cells as a Load. They must be either one-minute cells or a whole day of coarse cells.
func newLoad(lane laneKey, from time.Time, cells []cell) *Load {
	l := &Load{Node: lane.node, GPU: lane.gpu, From: from, IsCoarse: len(cells) == coarseCells}
	l.Percent, l.Min, l.Max = splitCells(cells)
	return l
}

func splitCells(cells []cell) (means, lows, highs []byte) {
	means = make([]byte, len(cells))
	lows = make([]byte, len(cells))
	highs = make([]byte, len(cells))
	for i, c := range cells {
		means[i] = c.mean
		lows[i] = c.low
		highs[i] = c.high
	}
	return means, lows, highs
}

// minutes returns a cell for each minute that l covers. A coarse value is repeated for each of its minutes.
func (l *Load) minutes() (cells []cell) {
	width := 1
	if l.IsCoarse {
		width = coarseMinutes
	}

	for i, percent := range l.Percent {
		c := cellOf(percent)
		if percent > 100 {
			c = unknownCell
		} else if i < len(l.Min) && i < len(l.Max) {
			c.low = min(percent, l.Min[i])
			c.high = min(100, max(percent, l.Max[i]))
		}

		for range width {
			cells = append(cells, c)
		}
	}
	return cells
}

// isBusy reports whether the GPU is known to have had any load.
func (l *Load) isBusy() bool {
	return slices.ContainsFunc(l.minutes(), func(c cell) bool { return c != unknownCell && c.high > 0 })
}

// laneKey identifies a GPU by its index, so that a replacement GPU continues the same timeline row (lane).
type laneKey struct {
	node string
	gpu  int
}

// mergeLoad copies l into the cells that are still unknown, and reports whether it filled any.
func (s *Store) mergeLoad(l *Load) (changed bool) {
	minutes := l.minutes()
	from := l.From
	for len(minutes) > 0 {
		// Take one day's worth of minutes at a time.
		day := model.DayOf(from)
		start := int(from.Sub(day.Start()) / time.Minute) // the index of part[0] among the day's cells
		part := minutes[:min(len(minutes), minutesPerDay-start)]
		minutes = minutes[len(part):]
		from = (day + 1).Start()

		cells := s.cellsOf(laneKey{l.Node, l.GPU}, day, l.IsCoarse)
		if len(cells) == coarseCells {
			part = downsample(part, start)
			start /= coarseMinutes
		}

		for i, value := range part {
			if value != unknownCell && cells[start+i] == unknownCell {
				cells[start+i] = value
				changed = true
			}
		}
	}
	return changed
}

// cellsOf returns a lane's cells for a day. If there are none yet, it creates them, at 15-minute resolution if
// coarse is set.
func (s *Store) cellsOf(lane laneKey, day model.Day, coarse bool) []cell {
	if s.loads[lane] == nil {
		s.loads[lane] = map[model.Day][]cell{}
	}
	if s.loads[lane][day] == nil {
		count := minutesPerDay
		if coarse {
			count = coarseCells
		}
		s.loads[lane][day] = slices.Repeat([]cell{unknownCell}, count)
	}
	return s.loads[lane][day]
}

// downsample combines one-minute cells into 15-minute cells. minutes[0] covers minute startMinute of the day.
func downsample(minutes []cell, startMinute int) []cell {
	offset := startMinute % coarseMinutes
	summaries := make([]summary, ceilDiv(offset+len(minutes), coarseMinutes))
	for i, value := range minutes {
		summaries[(offset+i)/coarseMinutes].add(value, 1)
	}
	return toCells(summaries)
}

// ceilDiv returns a/b rounded up, for a >= 0 and b > 0.
func ceilDiv[T int | int64](a, b T) T {
	return (a + b - 1) / b
}

// pruneLoads deletes the days that are older than Retention, and downsamples those older than fineRetention.
func (s *Store) pruneLoads(now time.Time) {
	for lane, days := range s.loads {
		for day, cells := range days {
			age := now.Sub((day + 1).Start())
			switch {
			case age > Retention || age < -Retention: // a wrong clock may have recorded days in the future
				delete(days, day)
			case age > fineRetention && len(cells) != coarseCells:
				days[day] = downsample(cells, 0)
			}
		}

		if len(days) == 0 {
			delete(s.loads, lane)
		}
	}
}

// loadOf returns a lane's load in the window w, as one cell per time step. It leaves out any unknown steps at the end.
func (s *Store) loadOf(lane laneKey, w *window) []cell {
	// All times here are in minutes since the Unix epoch.
	start := w.from.Unix() / 60
	step := w.stepSeconds / 60
	lastMinute := ceilDiv(earlier(w.to, w.now).Unix(), 60)
	steps := max(0, ceilDiv(lastMinute-start, step)) // the window may be in the future
	end := start + steps*step

	// Add each cell to the steps that it overlaps, weighted by the minutes of overlap.
	summaries := make([]summary, steps)
	for day, cells := range s.loads[lane] {
		dayStart := int64(day) * minutesPerDay
		cellWidth := int64(minutesPerDay / len(cells))
		at := max(start, dayStart)
		stop := min(end, dayStart+minutesPerDay)
		for at < stop {
			cellIndex := (at - dayStart) / cellWidth
			stepIndex := (at - start) / step
			cellEnd := dayStart + (cellIndex+1)*cellWidth
			stepEnd := start + (stepIndex+1)*step
			next := min(cellEnd, stepEnd)

			summaries[stepIndex].add(cells[cellIndex], next-at)
			at = next
		}
	}

	for len(summaries) > 0 && summaries[len(summaries)-1].weight == 0 {
		summaries = summaries[:len(summaries)-1]
	}
	return toCells(summaries)
}

// summary accumulates the weighted mean and the extremes of cells. It ignores unknown cells.
type summary struct {
	sum, weight int64
	low, high   byte
}

func (s *summary) add(c cell, weight int64) {
	if c == unknownCell {
		return
	}

	if s.weight == 0 {
		s.low = c.low
	}
	s.sum += int64(c.mean) * weight
	s.weight += weight
	s.low = min(s.low, c.low)
	s.high = max(s.high, c.high)
}

func (s *summary) cell() cell {
	if s.weight == 0 {
		return unknownCell
	}
	mean := byte((s.sum + s.weight/2) / s.weight) // #nosec G115 -- a mean of bytes
	return cell{mean, s.low, s.high}
}

func toCells(summaries []summary) []cell {
	cells := make([]cell, len(summaries))
	for i := range summaries {
		cells[i] = summaries[i].cell()
	}
	return cells
}
