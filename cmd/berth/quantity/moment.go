package quantity

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
)

// momentText matches a day, a time of day or both, in lowercase, such as "thu 9:00" or "2026-12-31 9am utc". The
// leading word is optional and non-greedy, so that it can't swallow "utc".
var momentText = regexp.MustCompile(`^(?:([a-z]+),? ?)??` +
	`(\d{4}-\d\d-\d\d)?[ t]?` +
	`(?:(\d\d?)(?::(\d\d)(?::(\d\d))?)? ?(am|pm)?)?` +
	`( ?utc)?$`)

// These are momentText's groups.
const (
	groupWord = iota + 1 // such as "thu" or "tomorrow"
	groupDate
	groupHour
	groupMinute
	groupSecond
	groupAMPM
	groupUTC
)

// ParseMoment parses a time the way people type it: "now", "+2h", "9:00", "tomorrow 9am", "Thu 9:00", "2026-12-31 9:00"
// or RFC 3339. Without "UTC" or an offset, the time is in now's time zone. A weekday or a time of day recurs, so it's
// resolved to its first occurrence later than the after parameter.
func ParseMoment(text string, now, after time.Time) (time.Time, error) {
	lower := strings.ToLower(strings.Join(strings.Fields(text), " "))
	if lower == "now" {
		return now, nil
	}

	for _, prefix := range []string{"+", "now+", "in "} {
		if span, ok := strings.CutPrefix(lower, prefix); ok {
			d, err := ParseDuration(span)
			return now.Add(d), err
		}
	}

	// Accept the formats that the API takes and that berth itself prints.
	if at, err := model.ParseTime("", text); err == nil {
		return at, nil
	}
	if at, ok := words.ParseInZone(text, now.Location()); ok {
		return at, nil
	}

	invalid := fmt.Errorf(
		`invalid time %q (expected e.g. now, +2h, 9:00, "tomorrow 9:00", "Thu 9:00" or "2026-12-31 9:00")`, text)
	m := momentText.FindStringSubmatch(lower)
	if m == nil || (m[groupWord] == "" && m[groupDate] == "" && m[groupHour] == "") {
		return time.Time{}, invalid
	}

	if m[groupUTC] != "" {
		now = now.UTC()
	}
	zone := now.Location()

	clock, ok := parseClock(m[groupHour], m[groupMinute], m[groupSecond], m[groupAMPM])
	days := findDays(m[groupWord], m[groupDate], now, after.In(zone))
	if !ok || len(days) == 0 {
		return time.Time{}, invalid
	}

	// wall is what the clocks in zone should show, stored as if it were UTC. If that time has already passed on the
	// first candidate day, use the second.
	wall := days[0].Add(clock)
	if len(days) > 1 && !inZone(wall, zone).After(after) {
		wall = days[1].Add(clock)
	}
	return unambiguousInZone(wall, zone)
}

// parseClock returns the time since midnight. It rejects a bare number, which could be either a day or an hour.
func parseClock(hour, minute, second, amPM string) (clock time.Duration, ok bool) {
	// Each string is either all digits, or empty for 0.
	h, _ := strconv.Atoi(hour)
	m, _ := strconv.Atoi(minute)
	s, _ := strconv.Atoi(second)
	if amPM != "" {
		if h < 1 || h > 12 {
			return 0, false
		}
		h %= 12
		if amPM == "pm" {
			h += 12
		}
	}

	clock = time.Duration(h*3600+m*60+s) * time.Second
	inRange := clock <= 24*time.Hour && m < 60 && s < 60
	numberAlone := hour != "" && minute == "" && amPM == ""
	return clock, inRange && !numberAlone
}

// findDays returns the days that a word ("today", "tomorrow" or a weekday) and a date could refer to, each as midnight
// UTC. Either can be empty. It returns:
//
//   - one day for a date, "today" or "tomorrow"
//   - the next two matching days, counting from the day of after, for a weekday alone or if both are empty
//   - nil if the input is invalid
func findDays(word, date string, now, after time.Time) []time.Time {
	dayOf := func(at time.Time) time.Time { return time.Date(at.Year(), at.Month(), at.Day(), 0, 0, 0, 0, time.UTC) }
	matchesWeekday := func(day time.Time) bool {
		return len(word) >= 3 && strings.HasPrefix(strings.ToLower(day.Weekday().String()), word)
	}

	if date != "" {
		day, err := time.Parse(time.DateOnly, date)
		contradictsDate := word != "" && !matchesWeekday(day)
		if err != nil || contradictsDate {
			return nil
		}
		return []time.Time{day}
	}

	switch word {
	case "today":
		return []time.Time{dayOf(now)}
	case "tomorrow":
		return []time.Time{dayOf(now).AddDate(0, 0, 1)}
	case "":
		return []time.Time{dayOf(after), dayOf(after).AddDate(0, 0, 1)}
	}

	// The word can only be a weekday.
	for i := range 7 {
		if day := dayOf(after).AddDate(0, 0, i); matchesWeekday(day) {
			return []time.Time{day, day.AddDate(0, 0, 7)}
		}
	}
	return nil
}

// inZone returns a time at which the clocks in zone show wall's date and time.
func inZone(wall time.Time, zone *time.Location) time.Time {
	return time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, zone)
}

// unambiguousInZone is like inZone, but fails for a time that the clocks skip or repeat when daylight saving time
// starts or ends.
func unambiguousInZone(wall time.Time, zone *time.Location) (time.Time, error) {
	at := inZone(wall, zone)

	// Count the nearby times that show the same clock reading. Clocks change by up to two hours, in half-hour steps.
	matches := 0
	for shift := -2 * time.Hour; shift <= 2*time.Hour; shift += 30 * time.Minute {
		if at.Add(shift).Format(time.DateTime) == wall.Format(time.DateTime) {
			matches++
		}
	}

	if matches != 1 {
		return at, fmt.Errorf(
			"%s is ambiguous or doesn't exist because of a daylight saving time change (add a UTC offset, e.g. %s)",
			wall.Format("2006-01-02 15:04"), at.Format(time.RFC3339))
	}
	return at, nil
}

// FormatMoment formats a time in the user's time zone, followed by UTC for colleagues in other zones, such as
// "Thu 2026-12-31 09:00 CET (08:00 UTC)".
func FormatMoment(at time.Time, zone *time.Location) string {
	local := at.In(zone)
	clockLayout := "15:04"
	if at.Second() != 0 {
		clockLayout = time.TimeOnly
	}

	text := local.Format("Mon 2006-01-02 " + clockLayout + " MST")
	if _, offset := local.Zone(); offset == 0 {
		return text
	}

	if local.Day() != at.UTC().Day() {
		clockLayout = "Mon " + clockLayout
	}
	return text + " (" + at.UTC().Format(clockLayout) + " UTC)"
}
