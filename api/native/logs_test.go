package native

import (
	"testing"
	"time"
)

func TestSinceBoundary(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	for since, isValid := range map[string]bool{"0s": true, "-1ns": false, "2026-01-31T12:00:00Z": true, "x": false} {
		if _, err := (&LogRange{Since: since}).spec(now); (err == nil) != isValid {
			t.Errorf("since %s: %v", since, err)
		}
	}
}
