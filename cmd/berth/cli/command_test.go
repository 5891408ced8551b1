package cli

import (
	"context"
	"errors"
	"testing"

	"github.com/spf13/cobra"
)

func TestArgs(t *testing.T) {
	for _, c := range []struct {
		names    []string
		min, max int // numbers of arguments that are accepted
	}{
		{nil, 0, 0}, {[]string{"NAME"}, 1, 1}, {[]string{"[NAME]"}, 0, 1}, {[]string{"NODE", "CONTAINER..."}, 2, 9}, {[]string{"A", "B", "[C]"}, 2, 3},
	} {
		for n := range 10 {
			err := Args(c.names...)(&cobra.Command{Use: "x"}, make([]string, n))
			if valid := n >= c.min && n <= c.max; valid != (err == nil) {
				t.Errorf("%d arguments for %v: %v", n, c.names, err)
			}
		}
	}
}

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
