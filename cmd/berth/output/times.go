package output

import (
	"time"

	"berth/internal/words"
)

// InLocalTime converts the times in text to the user's time zone. A Printer does this for everything that isn't marked
// as verbatim.
func InLocalTime(text string) string { return words.InZone(text, time.Local) }

// Age returns the time elapsed since at, such as "5 min", or "" for the zero time.
func Age(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return words.RoughDuration(time.Since(at))
}

// Ago formats a past time, such as "5 min ago". It returns "" for the zero time.
func Ago(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return Age(at) + " ago"
}

// Remaining formats a future time, such as "in 5 min". It returns "now" if the time has passed.
func Remaining(at time.Time) string {
	if left := time.Until(at); left > 0 {
		return "in " + words.RoughDuration(left)
	}
	return "now"
}

// Relative formats a time for tables, with Ago or Remaining as appropriate. It returns "" for the zero time.
func Relative(at time.Time) string {
	if time.Until(at) > 0 {
		return Remaining(at)
	}
	return Ago(at)
}

// Time formats an exact time, followed by its distance from now. It returns "" for the zero time.
func Time(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return words.ExactTime(at) + " (" + Relative(at) + ")"
}

// ExpectedTime is like Time, but leaves out the seconds. It's meant for future times that are only estimates.
func ExpectedTime(at time.Time) string { return words.Time(at) + " (" + Remaining(at) + ")" }

// Ending returns a phrase that says when and why something will stop, such as a job or a notebook.
func Ending(at time.Time, why string) string { return "will stop at " + ExpectedTime(at) + ": " + why }
