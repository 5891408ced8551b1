package gpuhistory

import (
	"bytes"
	"time"

	"berth/model"
	"berth/model/timeline"
)

// The load of a GPU on a UTC day is a list of cells: a cell for each minute, or for each quarter of an hour after the
// whole day is older than fineRetention.
const (
	minutesPerDay = 24 * 60
	coarseMinutes = 15
	coarseCells   = minutesPerDay / coarseMinutes
	fineRetention = 48 * time.Hour
)

// Load has the utilization of a GPU in consecutive minutes.
type Load struct {
	Node     string    `json:"node"`
	GPU      int       `json:"gpu"`
	From     time.Time `json:"from"`
	IsCoarse bool      `json:"thin,omitempty"` // each value is for a quarter of an hour
	Percent  []byte    `json:"percent"`        // or timeline.UnknownLoad
}

// laneKey names a GPU by its index, so that a replaced GPU continues its row (lane) in the timeline.
type laneKey struct {
	node string
	gpu  int
}

// mergeLoad fills the unknown cells.
func (s *Store) mergeLoad(l *Load) (isChanged bool) {
	percent := l.Percent
	if l.IsCoarse {
		percent = make([]byte, len(l.Percent)*coarseMinutes)
		for i := range percent {
			percent[i] = l.Percent[i/coarseMinutes]
		}
	}
	for from := l.From; len(percent) > 0; from = (model.DayOf(from) + 1).Start() {
		day := model.DayOf(from)
		first := int(from.Sub(day.Start()) / time.Minute)
		part := percent[:min(len(percent), minutesPerDay-first)]
		percent = percent[len(part):]
		cells := s.cellsOf(laneKey{l.Node, l.GPU}, day, l.IsCoarse)
		if len(cells) == coarseCells {
			part, first = downsample(part, first), first/coarseMinutes
		}
		for i, value := range part {
			if value <= 100 && cells[first+i] == timeline.UnknownLoad {
				cells[first+i], isChanged = value, true
			}
		}
	}
	return isChanged
}

// cellsOf returns the cells of a day. If the day has no cells yet, isCoarse selects the resolution.
func (s *Store) cellsOf(lane laneKey, day model.Day, isCoarse bool) []byte {
	if s.loads[lane] == nil {
		s.loads[lane] = map[model.Day][]byte{}
	}
	if s.loads[lane][day] == nil {
		count := minutesPerDay
		if isCoarse {
			count = coarseCells
		}
		s.loads[lane][day] = bytes.Repeat([]byte{timeline.UnknownLoad}, count)
	}
	return s.loads[lane][day]
}

// downsample returns the means of the quarters of an hour. first is the minute of the day that the first value is for.
func downsample(minutes []byte, first int) []byte {
	offset := first % coarseMinutes
	means := make([]mean, (offset+len(minutes)+coarseMinutes-1)/coarseMinutes)
	for i, value := range minutes {
		means[(offset+i)/coarseMinutes].add(value, 1)
	}
	return percentsOf(means)
}

func (s *Store) pruneLoads(now time.Time) {
	for lane, days := range s.loads {
		for day, cells := range days {
			switch age := now.Sub((day + 1).Start()); {
			case age > Retention || age < -Retention: // a wrong clock may have written days of the future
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

// loadOf returns the mean load of a lane in each step of a window, without unknown steps at the end.
func (s *Store) loadOf(lane laneKey, w *window) []byte {
	// All times are minutes since 1970. A cell counts for a step with the minutes that both have in common.
	first, step := w.from.Unix()/60, w.stepSeconds/60
	end := (earlier(w.to, w.now).Unix() + 59) / 60
	means := make([]mean, max(0, (end-first+step-1)/step))
	end = first + int64(len(means))*step
	for day, cells := range s.loads[lane] {
		start, width := int64(day)*minutesPerDay, int64(minutesPerDay/len(cells))
		for at, last := max(first, start), min(end, start+minutesPerDay); at < last; {
			cell, i := (at-start)/width, (at-first)/step
			next := min(start+(cell+1)*width, first+(i+1)*step)
			means[i].add(cells[cell], next-at)
			at = next
		}
	}
	for len(means) > 0 && means[len(means)-1].weight == 0 {
		means = means[:len(means)-1]
	}
	return percentsOf(means)
}

// mean is the weighted mean of known loads.
type mean struct{ sum, weight int64 }

func (m *mean) add(percent byte, weight int64) {
	if percent != timeline.UnknownLoad {
		m.sum, m.weight = m.sum+int64(percent)*weight, m.weight+weight
	}
}

func (m *mean) percent() byte {
	if m.weight == 0 {
		return timeline.UnknownLoad
	}
	return byte((m.sum + m.weight/2) / m.weight) // #nosec G115 -- a mean of bytes
}

func percentsOf(means []mean) []byte {
	percents := make([]byte, len(means))
	for i := range means {
		percents[i] = means[i].percent()
	}
	return percents
}
