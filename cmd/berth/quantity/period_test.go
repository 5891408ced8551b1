package quantity

import (
	"testing"
	"time"
)

func TestParsePeriod(t *testing.T) {
	now := time.Date(2026, 12, 30, 1, 0, 0, 0, time.FixedZone("JST", 9*3600)) // a Wednesday, but still Tuesday in UTC
	for text, want := range map[string]string{
		"today": "30 00:00:00 to 30 23:59:59", "wed": "30 00:00:00 to 30 23:59:59", "Yesterday": "29 00:00:00 to 29 23:59:59",
		"tuesday": "29 00:00:00 to 29 23:59:59", "thursday": "24 00:00:00 to 24 23:59:59", "2026-12-02": "02 00:00:00 to 02 23:59:59",
		"2026-12-02T14:30": "02 14:30:00 to 02 14:30:59", "2026-12-02 14:30:05": "02 14:30:05 to 02 14:30:05", "3h": "29 22:00:00 to 29 22:00:00",
		"14:30": "29 14:30:00 to 29 14:30:59", "yesterday 9am": "29 09:00:00 to 29 09:00:59", "": "", "someday": "", "12": "",
	} {
		got := ""
		if first, last, err := ParsePeriod(text, now); err == nil {
			got = first.Format("02 15:04:05") + " to " + last.Format("02 15:04:05")
		}
		if got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}
