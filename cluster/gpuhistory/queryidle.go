package gpuhistory

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/timeline"
)

// An idle span is a period in which a run paid for GPUs without using them. The spans come from this server's
// samples, while the run's total idle cost comes from the billing ledger. Costs are in micro-USD. A run or span with a
// zero Until is still in progress.

// withIdleSpans returns a copy of a run with its current cost and the priced idle spans that overlap the window.
func (b *builder) withIdleSpans(stored *Run) *Run {
	r := *stored
	r.Idle = b.idleSpansOf(stored)
	var spansCost int64
	for _, span := range r.Idle {
		spansCost += span.Cost
	}

	if !r.Until.IsZero() {
		// The run has finished, so make its spans add up to the idle cost in the ledger.
		toleranceMS := int64(len(r.Idle)) * maxClockError.Milliseconds()
		spreadDifference(r.Idle, r.IdleCost-spansCost, model.Cost(r.Rate, toleranceMS))
	} else if run := b.view.Run(r.Run); run != nil {
		// The run is active, so get its cost so far from the replicated state.
		metered := b.view.WithMeter(run, b.now)
		r.Cost = metered.Cost
		r.IdleCost = max(spansCost, metered.IdleCost())
		if end := b.LatestEnd(run); !end.IsZero() {
			r.EndsBy = later(end, b.now).UTC()
		}
	}

	r.Idle = slices.DeleteFunc(r.Idle, func(s timeline.IdleSpan) bool { return !b.overlaps(s.From, s.Until) })
	return &r
}

// idleSpansOf returns all of a run's idle spans. GPUs that were idle at the same time share a span.
func (b *builder) idleSpansOf(r *Run) (spans []timeline.IdleSpan) {
	end := cmp.Or(r.Until, b.now)
	var rateSince time.Time
	if run := b.view.Run(r.Run); run != nil {
		rateSince = run.RateSince()
	}

	for _, idle := range b.store.idle[r.Run] {
		pricedUntil := earlier(idle.Until, end)
		shownUntil := pricedUntil
		if b.isStillIdle(r, idle) {
			pricedUntil = b.now
			shownUntil = time.Time{} // in progress
		}
		if !pricedUntil.After(idle.From) {
			continue
		}

		// Start a new span, unless this GPU was idle for the same period as the previous one.
		last := len(spans) - 1
		matchesLast := last >= 0 && isSameTime(spans[last].From, idle.From) && isSameTime(spans[last].Until, shownUntil)
		if !matchesLast {
			spans = append(spans, timeline.IdleSpan{From: idle.From, Until: shownUntil})
		}

		span := &spans[len(spans)-1]
		rate := r.Rate / int64(len(r.GPUs)) // this GPU's share
		span.GPUs = append(span.GPUs, idle.GPU)
		slices.Sort(span.GPUs)
		span.Rate += rate

		// As in the ledger, the first minute (ShortestIdleTime) counts as a normal pause rather than idle cost. Nor
		// does the rate apply to the time before a price was set.
		billed := pricedUntil.Sub(later(idle.From.Add(gpu.ShortestIdleTime), rateSince))
		span.Cost += model.Cost(rate, billed.Milliseconds())
	}
	return spans
}

// isStillIdle reports whether one GPU's idle period is still in progress: the run is active, its node's latest sample
// is fresh and shows the GPU as idle, and the period extends to that sample.
func (b *builder) isStillIdle(r *Run, idle Idle) bool {
	latest := b.store.samples[r.Node]
	idleNow := r.Until.IsZero() && latest.isFresh(b.now) && latest.idle[runLane{r.Run, idle.GPU}]
	return idleNow && idle.Until.After(latest.at.Add(-maxClockError))
}

// isSameTime reports whether two times are close enough to come from the same sample.
func isSameTime(a, b time.Time) bool { return a.Sub(b).Abs() < sampleInterval }

// spreadDifference adds difference to the spans' costs in equal parts, so that they add up to the ledger's figure. The
// two differ because a node measures idle time more precisely than a server can sample it. A difference beyond the
// tolerance has some other cause, such as a gap in the history, and is left alone.
func spreadDifference(spans []timeline.IdleSpan, difference, tolerance int64) {
	if difference > tolerance || difference < -tolerance {
		return
	}

	// No span's cost may drop below zero, so a second pass spreads whatever the first one couldn't.
	for range 2 {
		for i := range spans {
			remaining := int64(len(spans) - i)
			part := max(difference/remaining, -spans[i].Cost)
			spans[i].Cost += part
			difference -= part
		}
	}
}
