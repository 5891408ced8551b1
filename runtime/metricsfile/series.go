package metricsfile

import (
	"bytes"
	"slices"
	"strconv"

	"berth/model/jobmetrics"
)

// maxKeptPoints limits the memory of a series. At the limit, it's downsampled to half as many.
const maxKeptPoints = 4096

// series has the values of one key of a job's metrics file, such as "loss": the last value, and a sample of the numbers
// for a curve. The x axis of the curve is another key, such as "step", or else the position of each number.
type series struct {
	name   string
	isAxis bool // the key is one of axisKeys, and gets no curve
	last   value
	count  float64 // of the numbers, including the estimate for unread parts of the file
	points []point
	axis   string // empty: the records have no common axis that only goes forward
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
		s.last.text = bytes.Clone(v.text[:min(len(v.text), jobmetrics.MaxText+1)]) // the reader reuses its buffer
		return
	}

	if s.axis != "" && axis == s.axis && s.isResumedAt(step) {
		s.points = slices.DeleteFunc(s.points, func(p point) bool { return p.step >= step })
	}

	if len(s.points) == 0 {
		s.axis = axis
	} else if axis != s.axis || step < s.points[len(s.points)-1].step {
		s.axis = ""
	}

	s.count++
	if s.points = append(s.points, point{s.count, step, v.number}); len(s.points) >= maxKeptPoints {
		s.points = append(s.points[:0], jobmetrics.Downsample(s.points, maxKeptPoints/2, point.byCount)...)
	}
}

// isResumedAt reports whether step repeats earlier ones because the job resumed from a checkpoint, in which case the new
// values replace the old. A step near the first one more likely comes from a counter that restarts with each epoch.
func (s *series) isResumedAt(step float64) bool {
	first := s.points[0].step
	last := s.points[len(s.points)-1].step
	return step < last && step > first+(last-first)/4
}

func (p point) byCount() (x, y float64) { return p.count, p.value }
func (p point) byStep() (x, y float64)  { return p.step, p.value }

func (s *series) hasCurve() bool { return !s.isAxis && len(s.points) > 1 }

// curve returns at most limit points, or nil if the series has no curve.
func (s *series) curve(limit int) *jobmetrics.Curve {
	if !s.hasCurve() {
		return nil
	}

	c := &jobmetrics.Curve{Axis: s.axis}
	xy := point.byStep
	if length := s.points[len(s.points)-1].step - s.points[0].step; s.axis == "" || length == 0 || !isFinite(length) {
		c.Axis = ""
		xy = point.byCount
	}

	for _, p := range jobmetrics.Downsample(s.points, limit, xy) {
		x, y := xy(p)
		c.Steps, c.Values = append(c.Steps, x), append(c.Values, rounded(y))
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
