package model

import "time"

// RatePeriod is a part of a run that was charged at less than the run's current rate, because one of its resources had
// no price yet. It starts where the previous period ends, or at the start of the run.
type RatePeriod struct {
	Rate   int64     `json:"rate_micro_usd_per_hour" cbor:"1,keyasint,omitempty"`
	Until  time.Time `json:"until" cbor:"2,keyasint" doc:"when the next rate took effect"`
	EndMS  int64     `json:"end_ms" cbor:"3,keyasint,omitempty" doc:"cumulative run time at which the next rate took effect"`
	IdleMS int64     `json:"idle_ms,omitempty" cbor:"4,keyasint,omitempty" doc:"time in this period when the run's GPUs were idle"`
}

// RateSince returns when the run's current rate took effect, or the zero time if the run has always had that rate.
func (r *Run) RateSince() time.Time {
	if len(r.EarlierRates) == 0 {
		return time.Time{}
	}
	return r.EarlierRates[len(r.EarlierRates)-1].Until
}

// IdleCost returns what the run has paid for the time in which its GPUs were idle, in micro-USD.
func (r *Run) IdleCost() (cost int64) {
	idleMS := r.Unused.IdleMS
	for _, p := range r.EarlierRates {
		cost += Cost(p.Rate, p.IdleMS)
		idleMS -= p.IdleMS
	}
	return cost + Cost(r.Rate, idleMS)
}
