package scheduler

import (
	"math"
	"slices"
	"time"

	"berth/model"
)

// A reserved place keeps resources of a node idle for a waiting run, until the runs in its way have ended. So a place is
// reserved only while each run in the way is expected to end soon. The gap is the longest running time that counts as
// soon. The scheduler expects an end soon of each run
//
//   - whose end is known and at most maxKnownWait away
//   - whose whole running time is known and fits into the gap of the waiting run
//   - without a known end that has run for less than the gap so far
//
// The gap is half of the time that the waiting run has waited: after 4 hours, a place is reserved behind jobs that have
// run for less than 2 hours. A run that started before the wait began is always older than the gap (except during
// minGap). So if this run never ends, no resources stay idle beside it. If jobs on the node end and others follow, the
// gap grows until it is longer than each job. Then the place is reserved, and the node gets empty. The gap depends on no
// stored state, so a run that is submitted again gains nothing.
const (
	maxKnownWait = 25 * time.Hour // a max duration of one day counts, with the time for the start
	// minGap is the gap of a run that has just begun to wait. For interactive runs in the way the gap doesn't grow,
	// because such runs don't end by themselves.
	minGap = 3 * time.Minute
	// maxGap limits how long resources are kept free beside a job that never ends.
	maxGap = 24 * time.Hour
	// waitPerGap is the time that a run must wait for each unit of its gap.
	waitPerGap = 2
)

// neededWait returns how long a run must have waited, so that a place is reserved although the allocation is in the way.
func (a *allocation) neededWait(now time.Time) time.Duration {
	began := a.run.Times.Assigned
	switch age := now.Sub(began); {
	case a.hasEnd() && a.endsBy.Sub(now) <= maxKnownWait:
		return 0
	case a.hasEnd():
		return waitPerGap * min(a.endsBy.Sub(began), math.MaxInt64/waitPerGap)
	case age < minGap:
		return 0
	case age < maxGap && a.run.Kind == model.KindJob:
		return waitPerGap*age + 1
	}
	return math.MaxInt64
}

// endsSoon reports whether a place may be reserved for a request although the allocation is in the way.
func (a *allocation) endsSoon(request *Request, now time.Time) bool {
	return a.neededWait(now) <= request.waited(now)
}

// outgrowsGapAt returns the time from which an allocation without a known end is too old for the gap of a waiting run.
func (a *allocation) outgrowsGapAt(waitsSince time.Time) time.Time {
	began := a.run.Times.Assigned
	gap := minGap
	if a.run.Kind == model.KindJob {
		// The job's age grows faster than the gap. They are equal at age = (began - waitsSince + age) / waitPerGap.
		gap = max(gap, min(began.Sub(waitsSince)/(waitPerGap-1), maxGap))
	}
	return began.Add(gap)
}

// allEndSoon reports whether a place may be reserved for a request behind these allocations.
func allEndSoon(blockers []*allocation, request *Request, now time.Time) bool {
	return !slices.ContainsFunc(blockers, func(a *allocation) bool { return !a.endsSoon(request, now) })
}

// lastEnd returns when all allocations have ended; zero: unknown.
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
