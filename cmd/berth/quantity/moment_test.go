package quantity

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zones
)

func TestParseMoment(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 10, 22, 10, 30, 0, 0, berlin) // a Thursday; the clocks go back on Sunday
	for text, want := range map[string]string{
		"now":                     "Thu 2026-10-22 10:30 CEST (08:30 UTC)",
		"+90s":                    "Thu 2026-10-22 10:31:30 CEST (08:31:30 UTC)",
		"in 2h":                   "Thu 2026-10-22 12:30 CEST (10:30 UTC)",
		"11:00":                   "Thu 2026-10-22 11:00 CEST (09:00 UTC)",
		"10:30":                   "Fri 2026-10-23 10:30 CEST (08:30 UTC)",
		"9:00 UTC":                "Thu 2026-10-22 11:00 CEST (09:00 UTC)",
		"today 9:00":              "Thu 2026-10-22 09:00 CEST (07:00 UTC)",
		"tomorrow 12am":           "Fri 2026-10-23 00:00 CEST (Thu 22:00 UTC)",
		"Thu 2:30 pm":             "Thu 2026-10-22 14:30 CEST (12:30 UTC)",
		"Thu 9:00":                "Thu 2026-10-29 09:00 CET (08:00 UTC)",
		"monday":                  "Mon 2026-10-26 00:00 CET (Sun 23:00 UTC)",
		"Sat 24:00":               "Sun 2026-10-25 00:00 CEST (Sat 22:00 UTC)",
		"2026-12-31 9:00":         "Thu 2026-12-31 09:00 CET (08:00 UTC)",
		"2026-12-31T09:00":        "Thu 2026-12-31 09:00 CET (08:00 UTC)",
		"Thu 2026-12-31 09:00":    "Thu 2026-12-31 09:00 CET (08:00 UTC)",
		"2026-12-31 09:00 UTC":    "Thu 2026-12-31 10:00 CET (09:00 UTC)",
		"2026-10-25T02:30+01:00":  "Sun 2026-10-25 02:30 CET (01:30 UTC)",
		"2026-10-25 02:30 CET":    "Sun 2026-10-25 02:30 CET (01:30 UTC)",
		"2026-12-31 09:00 JST":    "invalid time",
		"Sun 2:30":                "2026-10-25 02:30 is ambiguous or doesn't exist",
		"2027-03-28 2:30":         "2027-03-28 02:30 is ambiguous or doesn't exist",
		"Fri 2026-12-31 9:00":     "invalid time",
		"2026-02-30 9:00":         "invalid time",
		"Thu 9":                   "invalid time",
		"Thu 9:60":                "invalid time",
		"24:01":                   "invalid time",
		"13pm":                    "invalid time",
		"T 9:00":                  "invalid time",
		"Thu 9:00 America/Denver": "invalid time",
		"utc":                     "invalid time",
		"":                        "invalid time",
	} {
		at, err := ParseMoment(text, now, now)
		got := FormatMoment(at, berlin)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q is %s, want %s", text, got, want)
		}
	}
	start := time.Date(2026, 10, 29, 22, 0, 0, 0, berlin)
	if end, err := ParseMoment("6:00", now, start); err != nil || end.Sub(start) != 8*time.Hour {
		t.Errorf("6:00 after %s is %s, %v", start, end, err)
	}
}
