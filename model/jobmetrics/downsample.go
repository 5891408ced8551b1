package jobmetrics

import "math"

// Downsample reduces points, which must be sorted by x, to at most limit points. limit must be at least 4.
//
// It keeps the first and last points, splits the rest into intervals of equal width, and keeps the lowest and highest
// point in each, so that no spike is lost. NaN counts as the highest value.
func Downsample[P any](points []P, limit int, xy func(P) (x, y float64)) []P {
	if len(points) <= limit {
		return points
	}

	inner := points[1 : len(points)-1]
	intervals := float64((limit - 2) / 2) // two points each, after setting aside the first and last
	firstX, _ := xy(inner[0])
	lastX, _ := xy(inner[len(inner)-1])

	// intervalOf returns the number of the interval that inner[i] falls in.
	intervalOf := func(i int) float64 {
		x, _ := xy(inner[i])
		fraction := (x - firstX) / (lastX - firstX)
		if math.IsNaN(fraction) { // for example, if all points have the same x
			return 0
		}
		return min(math.Floor(fraction*intervals), intervals-1)
	}

	// valueOf returns the y value of inner[i] for comparison.
	valueOf := func(i int) float64 {
		_, y := xy(inner[i])
		if math.IsNaN(y) {
			return math.Inf(1)
		}
		return y
	}

	kept := make([]P, 0, limit)
	kept = append(kept, points[0])
	for i := 0; i < len(inner); {
		// Find the lowest and highest points in the next interval.
		interval := intervalOf(i)
		low := i
		high := i
		for ; i < len(inner) && intervalOf(i) == interval; i++ {
			if valueOf(i) < valueOf(low) {
				low = i
			}
			if valueOf(i) > valueOf(high) {
				high = i
			}
		}

		// Keep them in their original order.
		kept = append(kept, inner[min(low, high)])
		if low != high {
			kept = append(kept, inner[max(low, high)])
		}
	}
	return append(kept, points[len(points)-1])
}

// Downsampled returns the curve reduced to at most limit points. c may be nil.
func (c *Curve) Downsampled(limit int) *Curve {
	if c == nil || len(c.Steps) <= limit || len(c.Values) != len(c.Steps) {
		return c
	}

	// Steps and Values are parallel slices, so downsample their indexes.
	indexes := make([]int, len(c.Steps))
	for i := range indexes {
		indexes[i] = i
	}

	short := &Curve{Axis: c.Axis, Restarts: c.Restarts, IsPrivate: c.IsPrivate}
	for _, i := range Downsample(indexes, limit, c.point) {
		short.Steps = append(short.Steps, c.Steps[i])
		short.Values = append(short.Values, c.Values[i])
	}
	return short
}

// point returns the curve's ith point. A nil value is returned as NaN.
func (c *Curve) point(i int) (step, value float64) {
	if c.Values[i] == nil {
		return c.Steps[i], math.NaN()
	}
	return c.Steps[i], *c.Values[i]
}
