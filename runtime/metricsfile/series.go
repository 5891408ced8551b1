package metricsfile

import (
	"math"
	"strconv"

	"berth/model/jobmetrics"
)

// maxKeptPoints limits the memory of a series. At the limit, every second point is dropped.
const maxKeptPoints = 2048

// series has the values of one key of a job's metrics file, such as "loss": the last value, and a sample of the numbers
// for a curve. The x axis of the curve is another key, such as "step", or else the position of each number.
type series struct {
	name   string
	isAxis bool // the key is one of axisKeys, and gets no curve
	last   value
	count  float64 // of the numbers, including the estimate for unread parts of the file
	newest point
	points []point
	// After a kept point, the next gap numbers are dropped. skipped counts these numbers.
	gap, skipped int
	axis         string // empty: the records have no common axis that only goes forward
}

type point struct {
	count float64 // position among the numbers of the series, from 1
	step  float64 // value of the axis key
	value float64
}

// add adds a value. axis is the name of the axis key in the same JSON object, or "", and step is the value of that key.
func (s *series) add(v value, axis string, step float64) {
	s.last = v
	if !v.isNumber {
		return
	}
	if len(s.points) == 0 {
		s.axis = axis
	} else if axis != s.axis || step < s.newest.step {
		s.axis = ""
	}
	s.count++
	s.newest = point{s.count, step, v.number}
	s.skipped++
	if s.skipped <= s.gap {
		return
	}
	s.points = append(s.points, s.newest)
	s.skipped = 0
	if len(s.points) > maxKeptPoints {
		for i := range maxKeptPoints/2 + 1 {
			s.points[i] = s.points[2*i]
		}
		s.points = s.points[:maxKeptPoints/2+1]
		s.gap = 2*s.gap + 1
	}
}

// curve returns points that are evenly spaced along the axis; nil: the series has fewer than two numbers.
func (s *series) curve() *jobmetrics.Curve {
	if s.isAxis || len(s.points) < 2 {
		return nil
	}
	points := s.points
	if s.skipped > 0 {
		points = append(points, s.newest)
	}
	c := &jobmetrics.Curve{Axis: s.axis}
	stepOf := func(p point) float64 { return p.step }
	if length := s.newest.step - points[0].step; s.axis == "" || length == 0 || !isFinite(length) {
		c.Axis = ""
		stepOf = func(p point) float64 { return p.count }
	}
	first, last := stepOf(points[0]), stepOf(s.newest)
	// With too many points, the axis is cut into intervals of equal length, and the curve gets the first point of each.
	hasTooMany := len(points) > jobmetrics.MaxPoints
	distance := (last - first) / (jobmetrics.MaxPoints - 1)
	next := first // start of the next interval
	for i, p := range points {
		isLast := i == len(points)-1
		hasRoomForLastOnly := len(c.Steps) == jobmetrics.MaxPoints-1
		if hasTooMany && !isLast && (stepOf(p) < next || hasRoomForLastOnly) {
			continue
		}
		c.Steps, c.Values = append(c.Steps, stepOf(p)), append(c.Values, rounded(p.value))
		next = first + distance*(math.Floor((stepOf(p)-first)/distance)+1)
	}
	return c
}

// rounded returns a number with six significant digits, which keeps answers small; nil: the number isn't finite.
func rounded(x float64) *float64 {
	short, err := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 6, 64), 64)
	if err != nil || !isFinite(short) {
		return nil
	}
	return &short
}
