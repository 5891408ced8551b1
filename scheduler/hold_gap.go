package scheduler

import (
	"math"
	"slices"
	"time"

	"berth/model"
)

// A reserved place keeps part of a node idle for a waiting run until the runs in its way (its blockers) have finished.
// A place is therefore only reserved while every blocker is expected to finish soon. What counts as soon depends on the
// waiting run's gap, a time span that's half as long as the run has waited. A blocker is expected to finish soon if
//
//   - its end is known and at most maxKnownWait away,
//   - its end is known and its total running time fits in the gap, or
//   - its end is unknown and it has run for less than the gap so far. Here the gap is kept between minGap and maxGap.
//
// For example, after a 4-hour wait, a place is reserved behind jobs that have run for less than 2 hours.
//
// This has three consequences:
//
//   - Resources don't sit idle next to an old job that never finishes. A blocker that started before the wait began is
//     older than the gap, once it's older than minGap.
//   - A stream of short jobs can't keep a run waiting forever. The gap grows until it's longer than any of those jobs.
//     The place is then reserved and the node empties.
//   - Resubmitting a run gains nothing, because the gap doesn't depend on any stored state.

const (
	// maxKnownWait is long enough for a max duration of one day plus startup time.
	maxKnownWait = 25 * time.Hour
	// minGap is the gap of a run that has only just started waiting. The gap never grows for interactive blockers,
	// because they don't finish on their own.
	minGap = 3 * time.Minute
	// maxGap limits how long resources are kept idle next to a job that never finishes.
	maxGap = 24 * time.Hour
	// waitPerGap is the ratio of the time that a run has waited to its gap.
	waitPerGap = 2
)

// neededWait returns how long a run must have waited before a place is reserved for it behind blocker a. It returns
// math.MaxInt64 if no wait is long enough.
func (a *allocation) neededWait(now time.Time) time.Duration {
	began := a.run.Times.Assigned
	age := now.Sub(began)
	if a.hasEnd() {
		if a.endsBy.Sub(now) <= maxKnownWait {
			return 0
		}
		runningTime := min(a.endsBy.Sub(began), math.MaxInt64/waitPerGap) // capped to avoid overflow
		return waitPerGap * runningTime
	}

	// The end is unknown, so the gap must be longer than the blocker's age.
	if age < minGap {
		return 0
	}
	if age < maxGap && a.run.Kind == model.KindJob {
		return waitPerGap*age + time.Nanosecond
	}
	return math.MaxInt64
}

// endsSoon reports whether the allocation is expected to finish soon enough to reserve a place for request behind it.
func (a *allocation) endsSoon(request *Request, now time.Time) bool {
	return a.neededWait(now) <= request.waited(now)
}

// outgrowsGapAt returns when blocker a, which has no known end, stops counting as finishing soon. That's when its age
// exceeds the gap of a run that has been waiting since waitsSince.
func (a *allocation) outgrowsGapAt(waitsSince time.Time) time.Time {
	began := a.run.Times.Assigned
	gap := minGap
	if a.run.Kind == model.KindJob {
		// The job's age grows faster than the gap, and catches up with it when age = (headStart + age) / waitPerGap.
		headStart := began.Sub(waitsSince) // how long the run had already waited when the job began
		catchUpAge := headStart / (waitPerGap - 1)
		gap = max(gap, min(catchUpAge, maxGap))
	}
	return began.Add(gap)
}

// allEndSoon reports whether all blockers are expected to finish soon enough to reserve a place for request.
func allEndSoon(blockers []*allocation, request *Request, now time.Time) bool {
	return !slices.ContainsFunc(blockers, func(a *allocation) bool { return !a.endsSoon(request, now) })
}

// lastEnd returns when the last of the allocations ends, or the zero time if any end is unknown.
func lastEnd(all []*allocation) (end time.Time) {
	for _, a := range all {
		if !a.hasEnd() {
			return time.Time{}
		}
		if a.endsBy.After(end) {
			end = a.endsBy
		}
	}
	return end
}
