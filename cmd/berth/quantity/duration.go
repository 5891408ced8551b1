package quantity

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"berth/model"
)

// maxDays keeps a duration within the range of time.Duration.
const maxDays = 36500

// ParseDuration is time.ParseDuration with days, and without negative durations.
func ParseDuration(text string) (time.Duration, error) {
	span, err := time.ParseDuration(text)
	if number, ok := strings.CutSuffix(text, "d"); ok {
		var days int
		days, err = strconv.Atoi(number)
		span = time.Duration(days) * 24 * time.Hour
		if days > maxDays {
			err = strconv.ErrRange
		}
	}
	if err != nil || span < 0 {
		return 0, fmt.Errorf("%q is not a duration: use a value such as 90s, 8h or 7d", text)
	}
	return span, nil
}

// FormatTimeUntil returns the rounded time until a moment, such as "in 5 min".
func FormatTimeUntil(at time.Time) string { return formatRemaining(time.Until(at)) }

func formatRemaining(d time.Duration) string {
	switch {
	case d <= 0:
		return "now"
	case d < 100*time.Second:
		return fmt.Sprintf("in %d s", int(d.Round(time.Second).Seconds()))
	case d < 100*time.Minute:
		return fmt.Sprintf("in %d min", int(d.Round(time.Minute).Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("in %d h", int(d.Round(time.Hour).Hours()))
	default:
		return fmt.Sprintf("in %d d", int(d.Round(24*time.Hour).Hours()/24))
	}
}

// FormatTime returns a time in UTC as in RFC 3339, or "" for the zero time.
func FormatTime(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(time.RFC3339)
}

// FormatTimeAndAge returns a time and, if the time is in the past, how long ago that was.
func FormatTimeAndAge(at time.Time) string {
	if at.IsZero() || time.Until(at) > 0 {
		return FormatTime(at)
	}
	return fmt.Sprintf("%s (%s)", FormatTime(at), FormatAgo(at))
}

// FormatTimeAndRemaining returns a future time and the time until then.
func FormatTimeAndRemaining(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf("%s (%s)", FormatTime(at), FormatTimeUntil(at))
}

// FormatAgo returns the time since a moment, such as "5m ago".
func FormatAgo(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return Age(at) + " ago"
}

// Age returns the time since a moment, such as "5m", or "" for the zero time.
func Age(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return FormatDuration(time.Since(at))
}

// FormatDuration returns a duration in the largest unit in which the number is at least 2, such as 90m or 3h.
func FormatDuration(d time.Duration) string {
	switch d = max(d, 0); {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// FormatExactDuration returns a duration as people type it, without rounding and without units that are 0: 7d, 1h30m.
func FormatExactDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch text := d.String(); {
	case d > day && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d > 0 && d%time.Hour == 0:
		return strings.TrimSuffix(text, "0m0s")
	case d > 0 && d%time.Minute == 0:
		return strings.TrimSuffix(text, "0s")
	default:
		return text
	}
}

// TimeFormatMillis is the layout of times in UTC with milliseconds.
const TimeFormatMillis = "2006-01-02T15:04:05.000Z"

// FormatMillis returns milliseconds as a duration such as "1m30s".
func FormatMillis(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// WarningText says when a run or instance ends, and why.
func WarningText(w model.Warning) string {
	return fmt.Sprintf("ends at %s (%s): %s", FormatClock(w.EndsAt), FormatTimeUntil(w.EndsAt), InLocalTime(w.Message))
}

// FormatClock returns a time in the time zone of the user, such as "20:08 CET". A time on another day has the date too.
func FormatClock(at time.Time) string {
	if at = at.Local(); at.Format(time.DateOnly) == time.Now().Format(time.DateOnly) {
		return at.Format("15:04 MST")
	}
	return at.Format("2006-01-02 15:04 MST")
}

// utcTime matches the times in the messages of berthd.
var utcTime = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d(:\d\d)? UTC`)

// InLocalTime converts the times in a message of berthd to the time zone of the user.
func InLocalTime(message string) string {
	return utcTime.ReplaceAllStringFunc(message, func(text string) string {
		layout := time.DateTime[:len(text)-len(" UTC")] + " MST"
		if at, err := time.Parse(layout, text); err == nil {
			return at.Local().Format(layout)
		}
		return text
	})
}
