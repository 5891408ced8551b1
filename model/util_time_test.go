package model

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	want := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2026-01-31T12:00:00Z", "2026-01-31t12:00:00z", "2026-01-31T12:00:00.000000+00:00", "2026-01-31T12:00:00-00:00", "2026-01-31T17:30:00+05:30",
		"2026-01-31T13:00:00 01:00", "2026-01-31 04:00:00-08:00", "2026-01-31T13:00:00+0100",
		"2026-01-31 13:00:00 +0100", "2026-01-31 13:00:00+01", "2026-01-31T13:00+01:00",
		"2026-01-31T13:00:00,000000000+01:00",
	} {
		if got, err := ParseTime("at", text); !got.Equal(want) || got.Location() != time.UTC || err != nil {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "2026-01-31", "2026-01-31 12:00",
		"2026-01-31T12:00:00", "2026-02-30T12:00:00Z", "2026-01-31T12:00:00+25:00", "2026-01-31T12:00:00Zx"} {
		if got, err := ParseTime("at", text); CodeOf(err) != CodeInvalid {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
}
