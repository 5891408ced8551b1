package devices

import (
	"time"

	"berth/agent/checkpoint"
	"berth/gpu/flap"
)

// A value is steady once it has stayed the same for both steadyTime and steadySamples. A higher value becomes the new
// normal only when it's steady.
const (
	steadyTime    = 5 * time.Minute
	steadySamples = 3
)

// lowValueHold is how long a value must be back to normal before it's no longer reported as low.
var lowValueHold = flap.Rule{FirstHold: time.Minute}

// property describes a GPU measurement that shouldn't decrease.
type property struct {
	name          string  // key in checkpoint.DeviceHealth.Expected
	tolerance     float64 // fraction by which a value may fall below normal
	confirmations int     // how many equal low values in a row it takes to report one
}

// trend tracks the recent values of one property on one GPU.
type trend struct {
	value   float64
	samples int           // how many samples in a row have had this value
	since   time.Duration // when the first of them was taken, on the boot clock
	// lows is the history of low values since berthd started, the GPU was repaired, or the normal value changed.
	lows flap.History
}

func (t *trend) add(value float64, now time.Duration) {
	if t.samples == 0 || value != t.value {
		t.value = value
		t.samples = 0
		t.since = now
	}
	t.samples++
}

// judge compares the latest value with e.Normal, and returns the updated expectation. A confirmed low value sets IsLow,
// which callers show as a fault or notice.
func (t *trend) judge(e checkpoint.Expectation, p *property, now time.Duration) checkpoint.Expectation {
	steady := t.samples >= steadySamples && now-t.since >= steadyTime
	isLow := t.value < e.Normal*(1-p.tolerance)
	hasImproved := t.value > e.Normal && steady && !e.IsLow
	if hasImproved || isLow && e.IsAccepted {
		t.lows = flap.History{}
		return checkpoint.Expectation{Normal: t.value}
	}

	if e.IsRepaired {
		t.lows = flap.History{}
	}

	confirmed := t.samples >= p.confirmations
	isFinding := t.lows.Observe(lowValueHold, bootMoment(now), isLow && (e.IsLow || confirmed))
	switch {
	case !isLow && (!isFinding || !e.IsLow): // there is no finding, or it ends now
		return checkpoint.Expectation{Normal: e.Normal}
	case !isLow: // the finding stays until the end of lowValueHold
		return e
	case !e.IsLow && !confirmed: // too few low values for a new finding
		return e
	}

	if !e.IsLow || confirmed && t.value < e.Low || steady { // e.Low is in a message, so it must change rarely
		e.Low = t.value
	}
	e.IsLow = true
	e.IsRepaired = false
	return e
}
