package model

import (
	"cmp"
	"regexp"
	"strings"
	"time"
)

// timeText matches a date, a time of day with optional seconds, and either Z or an offset. The offset's sign may be a
// space, because that's what an unescaped + in a URL query turns into.
var timeText = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(?:[.,]\d+)?)?(?:Z|( ?[-+]| )(\d\d)(?::?(\d\d))?)$`)

// ParseTime parses a timestamp and returns it in UTC. It accepts RFC 3339 and the variants that date(1), Python and
// PostgreSQL print, such as "2026-01-31 13:00:00+0100". A time with neither Z nor an offset fails with CodeInvalid.
// field names the input in errors.
func ParseTime(field, text string) (time.Time, error) {
	invalid := func() error {
		return InvalidField(field,
			"must be a timestamp, e.g. 2026-01-31T18:00:00Z or 2026-01-31T19:00:00+01:00 (got %.60q)", text)
	}

	m := timeText.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return time.Time{}, invalid()
	}

	// Fill in the optional parts to get strict RFC 3339.
	date := m[1]
	clock := m[2] + cmp.Or(m[3], ":00")                     // HH:MM, then the seconds
	sign := cmp.Or(strings.TrimSpace(m[4]), "+")            // Z becomes +00:00
	offset := cmp.Or(m[5], "00") + ":" + cmp.Or(m[6], "00") // hours and minutes

	at, err := time.Parse(time.RFC3339, date+"T"+clock+sign+offset)
	if err != nil {
		return time.Time{}, invalid()
	}
	return at.UTC(), nil
}

// StoredTime converts a time to the form used in the cluster state: UTC, truncated to microseconds. Converting to UTC
// can push a time outside the years that JSON can represent, which fails with CodeInvalid.
func StoredTime(field string, at time.Time) (time.Time, error) {
	stored := at.UTC().Truncate(time.Microsecond)
	if year := stored.Year(); year < 1 || year > 9999 {
		return time.Time{}, InvalidField(field,
			"year must be between 1 and 9999 in UTC (got %s)", at.Format(time.RFC3339))
	}
	return stored, nil
}
