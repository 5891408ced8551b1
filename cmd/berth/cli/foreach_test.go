package cli

import (
	"context"
	"errors"
	"testing"
)

// TestForEachStops checks that a command such as rm changes no further object after an interrupt.
func TestForEachStops(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want int
	}{{t.Context(), errors.New("failed"), 2}, {t.Context(), context.Canceled, 1}, {ended, nil, 1}} {
		calls := 0
		_ = ForEach(c.ctx, []string{"a", "b"}, func(string) error { calls++; return c.err })
		if calls != c.want {
			t.Errorf("%v: %d calls, want %d", c.err, calls, c.want)
		}
	}
}
