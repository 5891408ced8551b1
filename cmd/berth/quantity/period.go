package quantity

import (
	"fmt"
	"strings"
	"time"
)

// ParsePeriod parses a time in the past, and returns the first and last instant that it covers. "today", "yesterday", a
// weekday or a date covers a whole day in now's time zone. With a time of day, it covers one minute or one second. An
// age such as "3h" is a single instant.
func ParsePeriod(text string, now time.Time) (first, last time.Time, err error) {
	if strings.HasPrefix(text, "+") {
		return first, last, fmt.Errorf("%q is in the future (omit the + for a time in the past)", text)
	}
	if age, err := ParseDuration(text); err == nil {
		return now.Add(-age), now.Add(-age), nil
	}

	if rest, ok := strings.CutPrefix(strings.ToLower(text), "yesterday"); ok {
		text = now.AddDate(0, 0, -1).Format(time.DateOnly) + rest
	}

	// ParseMoment finds the next occurrence of a time of day or a weekday, but we want the most recent one. So start
	// its search a day ago, or a week ago for a weekday.
	m := momentText.FindStringSubmatch(strings.ToLower(text))
	after := now.AddDate(0, 0, -1)
	if m != nil && m[groupWord] != "" {
		after = now.AddDate(0, 0, -7)
	}

	first, err = ParseMoment(text, now, after)
	// Replace a syntax error with one whose examples are in the past. Errors that come with a time, such as the one
	// about daylight saving time, are returned unchanged.
	if err != nil && first.IsZero() {
		return first, last, fmt.Errorf(
			"invalid time %q (expected e.g. today, yesterday, tuesday, 2026-12-29, 2026-12-29T14:30, or 3h for three hours ago)",
			text)
	}
	if err != nil {
		return first, last, err
	}

	// The period is as long as the smallest unit that was given.
	var end time.Time
	switch {
	case m != nil && m[groupHour] == "": // no time of day
		end = first.AddDate(0, 0, 1)
	case strings.Count(text, ":") < 2: // no seconds
		end = first.Add(time.Minute)
	default:
		end = first.Add(time.Second)
	}
	return first, end.Add(-time.Nanosecond), nil
}
