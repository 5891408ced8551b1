// Package flap debounces an intermittent problem, so that it's reported as one stable fault or notice. A problem stays
// active until it has been absent for the hold time. Each active period is called an episode, and the hold time doubles
// with each new episode. The package never reads a clock.
package flap

import "time"

// MaxHold is the longest hold time. It also sets how long history is kept: if a problem neither appears nor disappears
// for its current hold time plus MaxHold, its earlier episodes are forgotten.
const MaxHold = time.Hour

// Rule holds the settings for one kind of problem. With the zero Rule, a problem clears as soon as it's absent.
type Rule struct {
	// FirstHold is the hold time of the first episode after the FreeEpisodes.
	FirstHold time.Duration
	// FreeEpisodes is the number of initial episodes that end as soon as the problem is absent.
	FreeEpisodes int
}

// History tracks the recent episodes of one problem. An episode starts with the first sample that shows the problem,
// and ends once the problem has been absent for the hold time. The zero value is ready to use.
type History struct {
	episodes   int
	inEpisode  bool
	wasSeen    bool // whether the latest sample showed the problem
	lastSeen   time.Time
	lastChange time.Time // when the problem last appeared, disappeared or started a new episode
}

// Observe records whether the latest sample showed the problem, and reports whether the problem is now active.
func (h *History) Observe(r Rule, now time.Time, seen bool) bool {
	// After a long time without change, forget every episode but the current one.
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

	if seen {
		if !h.inEpisode {
			h.StartEpisode(now)
		}
		h.lastSeen = now
	} else if now.Sub(h.lastSeen) >= h.Hold(r) {
		h.inEpisode = false
	}
	return h.inEpisode
}

// StartEpisode counts a recurrence of the problem. Observe calls it as needed, so callers need it only for a problem
// that changes without going away.
func (h *History) StartEpisode(now time.Time) {
	h.episodes++
	h.inEpisode = true
	h.lastChange = now
}

// Hold returns how long the problem must be absent for the latest episode to end.
func (h *History) Hold(r Rule) time.Duration {
	const maxDoublings = 16 // prevents an overflow
	if h.episodes <= r.FreeEpisodes {
		return 0
	}
	doublings := min(h.episodes-r.FreeEpisodes-1, maxDoublings)
	return min(r.FirstHold<<doublings, MaxHold)
}
