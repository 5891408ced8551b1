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
	for _, r := range keepLongest(ended, s.limits.runs, oldest, func(r *Run) (_, _ time.Time) { return r.From, r.Until }) {
		s.runs[r.Run] = r
	}

	idle := slices.DeleteFunc(slices.Concat(slices.Collect(maps.Values(s.idle))...), func(i Idle) bool { return s.runs[i.Run] == nil })
	clear(s.idle)
	for _, i := range keepLongest(idle, s.limits.idle, oldest, func(i Idle) (_, _ time.Time) { return i.From, i.Until }) {
		s.idle[i.Run] = append(s.idle[i.Run], i)
	}

	outages := slices.Concat(slices.Collect(maps.Values(s.outages))...)
	clear(s.outages)
	for _, o := range keepLongest(outages, s.limits.outages, oldest, func(o Outage) (_, _ time.Time) { return o.From, o.Until }) {
		s.outages[o.key()] = append(s.outages[o.key()], o)
	}
}

// keepLongest removes the items that end before oldest, and then the shortest items beyond a limit. The order stays.
func keepLongest[T any](items []T, limit int, oldest time.Time, period func(T) (from, until time.Time)) []T {
	items = slices.DeleteFunc(items, func(x T) bool { _, until := period(x); return until.Before(oldest) })
	if len(items) <= limit {
		return items
	}

	lengths := make([]time.Duration, len(items))
	order := make([]int, len(items))
	for i, x := range items {
		from, until := period(x)
		lengths[i] = until.Sub(from)
		order[i] = i
	}

	slices.SortFunc(order, func(a, b int) int { return cmp.Or(cmp.Compare(lengths[b], lengths[a]), cmp.Compare(a, b)) })
	slices.Sort(order[:limit])
	for to, from := range order[:limit] {
		items[to] = items[from]
	}
	return items[:limit]
}
