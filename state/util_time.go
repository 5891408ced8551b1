package state

import (
	"slices"
	"time"
)

// earliestKnown returns the earliest of the nonzero times, or the zero time if there are none.
func earliestKnown(times ...time.Time) (first time.Time) {
	for _, at := range times {
		if !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// earliest returns the earlier of a and b. Unlike earliestKnown, it doesn't skip the zero time.
func earliest(a, b time.Time) time.Time {
	if a.After(b) {
		return b
	}
	return a
}

func latestOf(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// longerLimit returns the longer of two time limits, where 0 means no limit.
func longerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// isLaterEnd reports whether end time a is later than b, where the zero time means never.
func isLaterEnd(a, b time.Time) bool {
	if b.IsZero() {
		return false
	}
	return a.IsZero() || a.After(b)
}
