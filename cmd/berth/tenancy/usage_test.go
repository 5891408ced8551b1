package tenancy

import (
	"testing"
	"time"
)

func TestAbsoluteDay(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 30, 0, 0, time.FixedZone("", 3600)) // still February in UTC
	for text, want := range map[string]string{
		"": "", "0d": "2026-02-28", "1d": "2026-02-27", "30d": "2026-01-29", "2026-01-31": "2026-01-31",
		"-1d": "-1d", "d": "d", "1.5d": "1.5d", "yesterday": "yesterday",
	} {
		if got := absoluteDay(now, text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
