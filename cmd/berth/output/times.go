package output

import (
	"time"

	"berth/internal/words"
)

// InLocalTime converts the times in a text to the time zone of the user. A Printer does this for all that isn't verbatim.
func InLocalTime(text string) string { return words.InZone(text, time.Local) }

// Age returns the time since a moment, such as "5 min", or "" for the zero time.
func Age(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return words.RoughDuration(time.Since(at))
}

// Ago returns a past moment, such as "5 min ago", or "" for the zero time.
func Ago(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return Age(at) + " ago"
}

// Remaining returns a future moment, such as "in 5 min". A moment that has passed is "now".
func Remaining(at time.Time) string {
	if left := time.Until(at); left > 0 {
		return "in " + words.RoughDuration(left)
	}
	return "now"
}

// Relative returns a past or future moment as Ago or Remaining does, or "" for the zero time. Tables use it.
func Relative(at time.Time) string {
	if time.Until(at) > 0 {
		return Remaining(at)
	}
	return Ago(at)
}

// Time returns a moment with its distance from now, or "" for the zero time.
func Time(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return words.ExactTime(at) + " (" + Relative(at) + ")"
}

// ExpectedTime is Time for a future moment that isn't known to the second.
func ExpectedTime(at time.Time) string { return words.Time(at) + " (" + Remaining(at) + ")" }

// Ending says when a run or an instance ends, and why.
func Ending(at time.Time, why string) string { return "will stop at " + ExpectedTime(at) + ": " + why }
