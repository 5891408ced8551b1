package words

import (
	"regexp"
	"time"
)

// Times are formatted in UTC, because messages are stored in the cluster's state and read later by users in any time
// zone. The CLI converts the times with InZone when it prints a message, and the web UI does the same.

const (
	minuteLayout = "2006-01-02 15:04 MST"
	secondLayout = "2006-01-02 15:04:05 MST"
	milliLayout  = "2006-01-02 15:04:05.000 MST"
)

// Time formats a time as "2026-01-31 18:00 UTC". It returns "" for the zero time.
func Time(at time.Time) string { return inUTC(at, minuteLayout) }

// ExactTime is like Time, but includes seconds.
func ExactTime(at time.Time) string { return inUTC(at, secondLayout) }

// MilliTime is like Time, but includes milliseconds.
func MilliTime(at time.Time) string { return inUTC(at, milliLayout) }

func inUTC(at time.Time, layout string) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(layout)
}

// timeOrQuote matches a formatted time. It also matches quoted strings, so that a time inside a quoted name is skipped.
var timeOrQuote = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\d{4}-\d\d-\d\d [\d:.]+ UTC`)

// InZone rewrites every time in text that came from Time, ExactTime or MilliTime to the given zone, as in
// "2026-01-31 19:00 CET".
func InZone(text string, zone *time.Location) string {
	return timeOrQuote.ReplaceAllStringFunc(text, func(found string) string {
		if at, layout := parseTime(found, time.UTC); layout != "" {
			return at.In(zone).Format(layout)
		}
		return found
	})
}

// ParseInZone parses a time that InZone formatted for the same zone.
func ParseInZone(text string, zone *time.Location) (at time.Time, ok bool) {
	at, layout := parseTime(text, zone)
	return at, layout != ""
}

// parseTime parses text and returns the layout that matched. The layout is empty if text isn't a time in zone.
func parseTime(text string, zone *time.Location) (at time.Time, layout string) {
	for _, layout := range []string{milliLayout, secondLayout, minuteLayout} {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil && at.Location() == zone {
			return at, layout
		}
	}
	return time.Time{}, ""
}
