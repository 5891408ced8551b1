package words

import (
	"regexp"
	"time"
)

// Times are formatted in UTC, because the state stores messages and doesn't know the time zones of their readers. The
// client converts them with InZone when it prints a text, and the web page does the same.

const (
	minuteLayout = "2006-01-02 15:04 MST"
	secondLayout = "2006-01-02 15:04:05 MST"
	milliLayout  = "2006-01-02 15:04:05.000 MST"
)

// Time returns a time such as "2026-01-31 18:00 UTC", or "" for the zero time.
func Time(at time.Time) string { return inUTC(at, minuteLayout) }

// ExactTime is Time with seconds.
func ExactTime(at time.Time) string { return inUTC(at, secondLayout) }

// MilliTime is Time with milliseconds.
func MilliTime(at time.Time) string { return inUTC(at, milliLayout) }

func inUTC(at time.Time, layout string) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(layout)
}

// timeOrQuote also matches quoted strings, so that a time in a quoted name isn't found.
var timeOrQuote = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\d{4}-\d\d-\d\d [\d:.]+ UTC`)

// InZone converts the results of Time, ExactTime and MilliTime in a text to a time zone: "2026-01-31 19:00 CET".
func InZone(text string, zone *time.Location) string {
	return timeOrQuote.ReplaceAllStringFunc(text, func(found string) string {
		if at, layout := parseTime(found, time.UTC); layout != "" {
			return at.In(zone).Format(layout)
		}
		return found
	})
}

// ParseInZone reads a time that InZone has written for the same zone.
func ParseInZone(text string, zone *time.Location) (at time.Time, ok bool) {
	at, layout := parseTime(text, zone)
	return at, layout != ""
}

// parseTime returns an empty layout if the text is no time of the zone.
func parseTime(text string, zone *time.Location) (at time.Time, layout string) {
	for _, layout := range []string{milliLayout, secondLayout, minuteLayout} {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil && at.Location() == zone {
			return at, layout
		}
	}
	return time.Time{}, ""
}
