package devices

import (
	"time"

	"berth/agent/checkpoint"
	"berth/gpu/flap"
)

// A value is steady after steadyTime and steadySamples without a change. A higher value becomes the normal value only
// when it is steady.
const (
	steadyTime    = 5 * time.Minute
	steadySamples = 3
)

// lowValueHold is for how long a value must be normal again until berth stops reporting it as low.
var lowValueHold = flap.Rule{FirstHold: time.Minute}

// property is a measured value of a GPU that should not fall.
type property struct {
	name          string  // key in checkpoint.DeviceHealth.Expected
	tolerance     float64 // share by which a value may be below the normal value
	confirmations int     // number of equal low values in a row that make a finding
}

// trend has the recent values of one property of one GPU. Times are on the boot clock.
type trend struct {
	value   float64
	samples int           // in a row with this value
	since   time.Duration // of the first of these samples
	lows    flap.History  // since the start of berthd, a repair, or a change of the normal value
}

func (t *trend) add(value float64, now time.Duration) {
	if t.samples == 0 || value != t.value {
		t.value = value
		t.samples = 0
		t.since = now
	}
	t.samples++
}

// judge compares the latest value with the normal value e.Normal, and returns the new expectation. Confirmed low values
// begin a finding (e.IsLow), which callers show as a fault or a notice. A value becomes the normal value if it is higher
// and steady, or if an operator has accepted it.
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
