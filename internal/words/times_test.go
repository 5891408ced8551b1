package words

import (
	"testing"
	"time"
)

func TestInZone(t *testing.T) {
	at := time.Date(2026, 1, 31, 18, 0, 5, 120e6, time.UTC)
	for text, want := range map[string]string{
		"from " + Time(at) + " until " + ExactTime(at): "from 2026-02-01 03:00 JST until 2026-02-01 03:00:05 JST",
		MilliTime(at):                           "2026-02-01 03:00:05.120 JST",
		"2026-13-01 10:00 UTC":                  "2026-13-01 10:00 UTC",
		`no project "cut 2026-01-31 18:00 UTC"`: `no project "cut 2026-01-31 18:00 UTC"`,
		"--from 2026-01-31T18:00:00Z":           "--from 2026-01-31T18:00:00Z",
	} {
		if got := InZone(text, time.FixedZone("JST", 9*3600)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
