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
	intervals := float64((limit - 2) / 2)
	first, _ := xy(inner[0])
	last, _ := xy(inner[len(inner)-1])
	intervalOf := func(i int) float64 {
		x, _ := xy(inner[i])
		if share := (x - first) / (last - first); !math.IsNaN(share) {
			return min(math.Floor(share*intervals), intervals-1)
		}
		return 0
	}

	valueOf := func(i int) float64 {
		if _, y := xy(inner[i]); !math.IsNaN(y) {
			return y
		}
		return math.Inf(1)
	}

	kept := append(make([]P, 0, limit), points[0])
	for i := 0; i < len(inner); {
		low := i
		high := i
		for interval := intervalOf(i); i < len(inner) && intervalOf(i) == interval; i++ {
			if valueOf(i) < valueOf(low) {
				low = i
			}
			if valueOf(i) > valueOf(high) {
				high = i
			}
		}

		if kept = append(kept, inner[min(low, high)]); low != high {
			kept = append(kept, inner[max(low, high)])
		}
	}
	return append(kept, points[len(points)-1])
}

// downsampled returns the curve reduced to at most limit points. c may be nil.
func (c *Curve) downsampled(limit int) *Curve {
	if c == nil || len(c.Steps) <= limit || len(c.Values) != len(c.Steps) {
		return c
	}

	indexes := make([]int, len(c.Steps))
	for i := range indexes {
		indexes[i] = i
	}

	short := &Curve{Axis: c.Axis}
	for _, i := range Downsample(indexes, limit, c.point) {
		short.Steps = append(short.Steps, c.Steps[i])
		short.Values = append(short.Values, c.Values[i])
	}
	return short
}

func (c *Curve) point(i int) (step, value float64) {
	if c.Values[i] == nil {
		return c.Steps[i], math.NaN()
	}
	return c.Steps[i], *c.Values[i]
}
