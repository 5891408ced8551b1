package model

import "time"

// Day is a UTC date, stored as the number of days since 1970-01-01. JSON and text use the form
// 2006-01-02.
type Day int32

// DayOf returns the UTC date of a time.
func DayOf(t time.Time) Day { return DayOfMS(t.UnixMilli()) }

const msPerDay = 24 * 3_600_000

// DayOfMS returns the UTC date of a Unix time in milliseconds.
func DayOfMS(ms int64) Day {
	d := ms / msPerDay
	if ms%msPerDay < 0 {
		d-- // Round down, not toward zero.
	}
	return Day(d) // #nosec G115 -- a date
}

// Start returns midnight UTC at the start of the day.
func (d Day) Start() time.Time { return time.UnixMilli(d.StartMS()).UTC() }

// StartMS returns Start as a Unix time in milliseconds.
func (d Day) StartMS() int64 { return int64(d) * msPerDay }

// Month returns the first day of the day's month, and the first day of the next month.
func (d Day) Month() (first, next Day) {
	year, month, _ := d.Start().Date()
	start := time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
	return DayOf(start), DayOf(start.AddDate(0, 1, 0))
}

func (d Day) String() string { return d.Start().Format(time.DateOnly) }

// MarshalText formats the day as 2006-01-02.
func (d Day) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText parses a date of the form 2006-01-02.
func (d *Day) UnmarshalText(b []byte) (err error) {
	*d, err = ParseDay("day", string(b))
	return err
}

// ParseDay parses a UTC date of the form 2006-01-02. Anything else, including a date with a time
// or time zone, is a CodeInvalid error.
func ParseDay(field, text string) (Day, error) {
	t, err := time.Parse(time.DateOnly, text)
	if err != nil {
		return 0, InvalidField(field, "must be a UTC date, e.g. 2026-01-31 (got %.40q)", text)
	}
	return DayOf(t), nil
}

// Month returns the UTC month as year × 100 + month, such as 202601.
func Month(t time.Time) int {
	year, month, _ := t.UTC().Date()
	return year*100 + int(month)
}
