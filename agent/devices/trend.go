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

// judge compares the latest value with e.Normal, the value that's normal for this GPU, and returns e updated with the
// outcome. It sets e.IsLow, which callers show as a fault or notice, once p.confirmations equal low values have arrived
// in a row. It clears e.IsLow once the value has been back to normal for lowValueHold.
func (t *trend) judge(e checkpoint.Expectation, p *property, now time.Duration) checkpoint.Expectation {
	steady := t.samples >= steadySamples && now-t.since >= steadyTime
	low := t.value < e.Normal*(1-p.tolerance)

	// The value becomes the new normal if it's higher and steady, or if it's low and an operator has accepted that.
	improved := t.value > e.Normal && steady && !e.IsLow
	accepted := low && e.IsAccepted
	if improved || accepted {
		t.lows = flap.History{}
		return checkpoint.Expectation{Normal: t.value}
	}

	if e.IsRepaired { // earlier low values no longer delay the recovery
		t.lows = flap.History{}
	}
	confirmed := t.samples >= p.confirmations
	reportable := low && (e.IsLow || confirmed) // a value that is already reported as low needs no confirmation
	lowRecently := t.lows.Observe(lowValueHold, bootMoment(now), reportable)

	if !low {
		if e.IsLow && lowRecently {
			return e // back to normal, but not yet for lowValueHold
		}
		return checkpoint.Expectation{Normal: e.Normal}
	}
	if !reportable {
		return e // too few low values so far
	}

	// e.Low is the value that the message shows. To keep the message from changing with every sample, update it only
	// for the first report, for a confirmed further drop, or for a steady value.
	worsened := confirmed && t.value < e.Low
	if !e.IsLow || worsened || steady {
		e.Low = t.value
	}
	e.IsLow = true
	e.IsRepaired = false
	return e
}
