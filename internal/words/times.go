package words

import "time"

// All times are in UTC. The state stores messages, and doesn't know the time zones of their readers; the tables of the
// client stand beside these messages.

// Time returns a time such as "2026-01-31 18:00 UTC", or "" for the zero time.
func Time(at time.Time) string { return inUTC(at, "2006-01-02 15:04 UTC") }

// ExactTime is Time with seconds.
func ExactTime(at time.Time) string { return inUTC(at, "2006-01-02 15:04:05 UTC") }

// MilliTime is Time with milliseconds.
func MilliTime(at time.Time) string { return inUTC(at, "2006-01-02 15:04:05.000 UTC") }

// Clock is ExactTime without the date, for a time near to the message.
func Clock(at time.Time) string { return inUTC(at, "15:04:05 UTC") }

// Date is Time without the time of day.
func Date(at time.Time) string { return inUTC(at, time.DateOnly) }

func inUTC(at time.Time, layout string) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(layout)
}
