package gpuhistory

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// limits caps how many finished runs, idle spans and outages a Store keeps. Beyond a limit, the shortest are deleted
// first: they barely show on a timeline, and that way a flood of short runs can't push out other users' long ones.
type limits struct{ runs, idle, outages int }

var defaultLimits = limits{runs: 100_000, idle: 100_000, outages: 10_000}

// prune deletes whatever is older than Retention or exceeds the limits, and downsamples old GPU load.
func (s *Store) prune(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.pruneLoads(now)
	maps.DeleteFunc(s.samples, func(_ string, x *sample) bool { return !x.isFresh(now) })
	oldest := now.Add(-Retention)

	// Take out the finished runs, and put back those to keep. Active runs always stay.
	var ended []*Run
	for id, r := range s.runs {
		if !r.Until.IsZero() {
			ended = append(ended, r)
			delete(s.runs, id)
		}
	}
	runPeriod := func(r *Run) (from, until time.Time) { return r.From, r.Until }
	for _, r := range keepLongest(ended, s.limits.runs, oldest, runPeriod) {
		s.runs[r.Run] = r
	}

	// An idle span is only shown as part of its run, so it's deleted along with the run.
	idle := concatValues(s.idle)
	idle = slices.DeleteFunc(idle, func(i Idle) bool { return s.runs[i.Run] == nil })
	clear(s.idle)
	idlePeriod := func(i Idle) (from, until time.Time) { return i.From, i.Until }
	for _, i := range keepLongest(idle, s.limits.idle, oldest, idlePeriod) {
		s.idle[i.Run] = append(s.idle[i.Run], i)
	}

	outages := concatValues(s.outages)
	clear(s.outages)
	outagePeriod := func(o Outage) (from, until time.Time) { return o.From, o.Until }
	for _, o := range keepLongest(outages, s.limits.outages, oldest, outagePeriod) {
		s.outages[o.key()] = append(s.outages[o.key()], o)
	}
}

// concatValues returns a new slice with the elements of all the slices in m.
func concatValues[K comparable, V any](m map[K][]V) []V {
	lists := slices.Collect(maps.Values(m))
	return slices.Concat(lists...)
}

// keepLongest drops the items that ended before cutoff, and then the shortest ones until at most limit remain. period
// returns an item's start and end. keepLongest modifies items in place and preserves their order.
func keepLongest[T any](items []T, limit int, cutoff time.Time, period func(T) (from, until time.Time)) []T {
	items = slices.DeleteFunc(items, func(x T) bool {
		_, until := period(x)
		return until.Before(cutoff)
	})
	if len(items) <= limit {
		return items
	}

	lengths := make([]time.Duration, len(items))
	indexes := make([]int, len(items))
	for i, x := range items {
		from, until := period(x)
		lengths[i] = until.Sub(from)
		indexes[i] = i
	}

	// Find the indexes of the longest items, and move those items to the front in their original order.
	slices.SortFunc(indexes, func(a, b int) int {
		return cmp.Or(cmp.Compare(lengths[b], lengths[a]), cmp.Compare(a, b))
	})
	longest := indexes[:limit]
	slices.Sort(longest)
	for dst, src := range longest {
		items[dst] = items[src]
	}
	return items[:limit]
}
