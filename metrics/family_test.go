package metrics

import (
	"strings"
	"testing"
)

func TestReasonCode(t *testing.T) {
	longest := strings.Repeat("x", 48)
	for reason, want := range map[string]string{"": "none", "a": "a", longest: longest, longest + "x": "other", "1a": "other", "two words": "other"} {
		if got := reasonCode(reason); got != want {
			t.Errorf("%q: %q, want %q", reason, got, want)
		}
	}
}
