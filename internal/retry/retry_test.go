package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	for n, want := range []time.Duration{1: MinBackoff, 2: 2 * MinBackoff, 5: 16 * MinBackoff, 6: MaxBackoff, 7: MaxBackoff, 100: MaxBackoff} {
		if got := Backoff(n); want != 0 && got != want {
			t.Errorf("after %d failures: %s, want %s", n, got, want)
		}
	}
}

func TestPoll(t *testing.T) {
	for _, test := range []struct {
		doneAt, cancelAt time.Duration
		want             bool
	}{{0, time.Hour, true}, {3 * time.Second, time.Hour, true}, {3*time.Second + 1, time.Hour, false}, {time.Millisecond, time.Millisecond, false}} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), test.cancelAt)
			defer cancel()
			if got := Poll(ctx, time.Second, 3*time.Second, func() bool { return time.Since(start) >= test.doneAt }); got != test.want {
				t.Errorf("%+v: %t", test, got)
			}
		})
	}
}
