package flap

import (
	"testing"
	"time"
)

// Each letter is a sample, ten minutes after the last.
func TestHolds(t *testing.T) {
	const step = 10 * time.Minute
	for _, c := range []struct {
		name          string
		rule          Rule
		samples, want string
	}{
		{"no hold", Rule{}, "x.x.x.", "x.x.x."},
		{"the hold doubles up to the limit", Rule{FirstHold: 2 * step}, "x..x....x......", "xx.xxxx.xxxxxx."},
		{"a return within the hold", Rule{FirstHold: 2 * step}, "x.x.x..", "xxxxxx."},
		{"free episodes", Rule{FirstHold: 2 * step, FreeEpisodes: 2}, "x.x.x..", "x.x.xx."},
		{"a late return", Rule{FirstHold: step}, "x......x..", "x......xx."},
		{"a new problem", Rule{FirstHold: step}, "x.......x.", "x.......x."},
		{"a problem that has become steady", Rule{FirstHold: step}, "x.xxxxxxxx.", "x.xxxxxxxx."},
	} {
		h, now, got := History{}, time.Unix(0, 0), ""
		for _, sample := range c.samples {
			now = now.Add(step)
			got += map[bool]string{true: "x", false: "."}[h.Observe(c.rule, now, sample == 'x')]
		}
		if got != c.want {
			t.Errorf("%s: %s gives %s, want %s", c.name, c.samples, got, c.want)
		}
	}
}
