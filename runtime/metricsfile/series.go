package metricsfile

import (
	"bytes"
	"sort"
	"strconv"

	"berth/model/jobmetrics"
)

// maxKeptPoints bounds a series' memory use. When a series reaches this many points, it's downsampled to half as many.
const maxKeptPoints = 4096

// maxValuesPerStep is how often a series can repeat its only step before it's plotted by position. Hugging Face logs two
// evaluations at the last step if the program evaluates after training.
const maxValuesPerStep = 2

// series holds the values of one key in a file, such as "loss". It keeps the last value, and a sample of
// the numbers for drawing a curve. The curve's x axis is another key, such as "step", or else each number's position.
type series struct {
	name   string
	index  int  // its place in table.all
	isAxis bool // whether the key measures progress, like "step"; such a key has no curve of its own
	last   value
	count  float64 // numbers seen so far, plus an estimate for the unread parts of the file
	points []point
	passes passes
	nulls  nulls

	// axis is the key to use as the x axis. It's empty unless every number was logged with the same axis key, and that
	// key's value never decreased.
	axis string
}

type point struct {
	count float64 // position in the series, starting at 1
	step  float64 // value of the axis key
	value float64
}

// add appends v to the series. at is the position of its record.
func (s *series) add(v value, at position) {
	axis := at.axis
	step := at.step

	s.endNulls(at)
	s.last = v
	if !v.isNumber {
		// Copy the text, because the reader reuses its buffer. Keep one byte more than the limit, so that
		// table.metrics can tell that the text was too long.
		s.last.text = bytes.Clone(v.text[:min(len(v.text), jobmetrics.MaxText+1)])
		return
	}

	s.passes.add(at, v.number)

	// A job that resumes from a checkpoint repeats some steps. Drop the earlier values for those steps.
	if s.axis != "" && axis == s.axis && s.isResumedAt(step) {
		repeated := sort.Search(len(s.points), func(i int) bool { return s.points[i].step >= step })
		s.points = s.points[:repeated]
	}

	// The first number sets the axis. Give up on that axis if a later number has a different one or goes backward.
	if len(s.points) == 0 {
		s.axis = axis
	} else if axis != s.axis || step < s.points[len(s.points)-1].step {
		s.axis = ""
	}

	s.count++
	s.points = append(s.points, point{count: s.count, step: step, value: v.number})
	if len(s.points) >= maxKeptPoints {
		kept := jobmetrics.Downsample(s.points, maxKeptPoints/2, point.byCount)
		s.points = append(s.points[:0], kept...)
	}
}

// isResumedAt reports whether step looks like the point where the job resumed from a checkpoint, because it goes back
// to an earlier step. A step in the first quarter of the range so far doesn't count, since it more likely comes from a
// counter that restarts with each epoch.
func (s *series) isResumedAt(step float64) bool {
	first := s.points[0].step
	last := s.points[len(s.points)-1].step
	return step < last && step > first+(last-first)/4
}

func (p point) byCount() (x, y float64) { return p.count, p.value }
func (p point) byStep() (x, y float64)  { return p.step, p.value }

func (s *series) hasCurve() bool { return !s.isAxis && len(s.points) > 1 }

// curve returns at most limit points, or nil if the series is an axis or has no numbers. It returns even a single
// point, because another file may continue the curve.
func (s *series) curve(limit int) *jobmetrics.Curve {
	if s.isAxis || len(s.points) == 0 {
		return nil
	}

	// Plot against the axis key if it's usable, and against the position otherwise.
	c := &jobmetrics.Curve{Axis: s.axis}
	xy := point.byStep
	stepRange := s.points[len(s.points)-1].step - s.points[0].step
	neverAdvances := stepRange == 0 && len(s.points) > maxValuesPerStep
	if s.axis == "" || neverAdvances || !isFinite(stepRange) {
		c.Axis = ""
		xy = point.byCount
	}

	for _, p := range jobmetrics.Downsample(s.points, limit, xy) {
		x, y := xy(p)
		c.Steps = append(c.Steps, x)
		c.Values = append(c.Values, rounded(y))
	}
	return c
}

// rounded rounds x to six significant digits, which keeps API responses small. It returns nil if x isn't finite.
func rounded(x float64) *float64 {
	short, err := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 6, 64), 64)
	if err != nil || !isFinite(short) {
		return nil
	}
	return &short
}
