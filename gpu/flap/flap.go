// Package flap debounces an intermittent problem into one stable fault or notice. A problem stays active until it has
// been absent for the hold time, which doubles with each recurrence. The package never reads a clock.
package flap

import "time"

// MaxHold is the longest hold. If a problem neither appears nor disappears for its hold plus MaxHold, its earlier
// episodes are forgotten.
const MaxHold = time.Hour

// Rule has the settings for one kind of problem. With the zero value, a problem always ends at once.
type Rule struct {
	FirstHold    time.Duration
	FreeEpisodes int // number of episodes at the beginning that have no hold
}

// History has the recent episodes of one problem. An episode lasts from the first sample with the problem to the end of
// the hold. The zero value has no episodes.
type History struct {
	episodes   int
	inEpisode  bool
	wasSeen    bool // in the latest sample
	lastSeen   time.Time
	lastChange time.Time
}

// Observe adds a sample with or without the problem, and reports whether the problem counts now.
func (h *History) Observe(r Rule, now time.Time, seen bool) bool {
	if now.Sub(h.lastChange) >= h.Hold(r)+MaxHold {
		h.episodes = 0
		if h.inEpisode {
			h.episodes = 1
		}
	}

	if seen != h.wasSeen {
		h.wasSeen = seen
		h.lastChange = now
	}

	if seen && !h.inEpisode {
		h.BeginEpisode(now)
	}

	if seen {
		h.lastSeen = now
	} else if now.Sub(h.lastSeen) >= h.Hold(r) {
		h.inEpisode = false
	}
	return h.inEpisode
}

// BeginEpisode counts a return of the problem. Callers need the method only for a problem that changes without going away.
func (h *History) BeginEpisode(now time.Time) {
	h.episodes = h.episodes + 1
	h.inEpisode = true
	h.lastChange = now
}

// Hold returns for how long the problem must stay away until the latest episode ends.
func (h *History) Hold(r Rule) time.Duration {
	const maxDoublings = 16 // prevents an overflow
	if h.episodes <= r.FreeEpisodes {
		return 0
	}
	return min(r.FirstHold<<min(h.episodes-r.FreeEpisodes-1, maxDoublings), MaxHold)
}
