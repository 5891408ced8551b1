package metricsfile

import (
	"math"
	"strconv"

	"berth/model/jobmetrics"
)

// maxKeptPoints limits the memory of a series. At the limit, every second point is dropped.
const maxKeptPoints = 2048

// series has the values of one key.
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

type point struct{ count, step, value float64 }

func (s *series) add(v value, axis string, step float64) {
	if s.last = v; !v.isNumber {
		return
	}
	if len(s.points) == 0 {
		s.axis = axis
	} else if axis != s.axis || step < s.newest.step {
		s.axis = ""
	}
	s.count++
	s.newest = point{s.count, step, v.number}
	if s.skipped++; s.skipped <= s.gap {
		return
	}
	s.points, s.skipped = append(s.points, s.newest), 0
	if len(s.points) > maxKeptPoints {
		for i := range maxKeptPoints/2 + 1 {
			s.points[i] = s.points[2*i]
		}
		s.points, s.gap = s.points[:maxKeptPoints/2+1], 2*s.gap+1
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
	c, stepOf := &jobmetrics.Curve{Axis: s.axis}, func(p point) float64 { return p.step }
	if length := s.newest.step - points[0].step; s.axis == "" || length == 0 || !isFinite(length) {
		c.Axis, stepOf = "", func(p point) float64 { return p.count }
	}
	first, last := stepOf(points[0]), stepOf(s.newest)
	next := first
	for i, p := range points {
		isLast := i == len(points)-1
		if !isLast && len(points) > jobmetrics.MaxPoints && (stepOf(p) < next || len(c.Steps) == jobmetrics.MaxPoints-1) {
			continue
		}
		c.Steps, c.Values = append(c.Steps, stepOf(p)), append(c.Values, rounded(p.value))
		distance := (last - first) / (jobmetrics.MaxPoints - 1)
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
