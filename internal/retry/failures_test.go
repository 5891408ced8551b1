package retry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestPersistentFailures(t *testing.T) {
	broken := errors.New("broken")
	tests := map[string]struct {
		pause    time.Duration
		attempts int
		err      error
		sameRun  bool
		want     int
	}{
		"a fast loop":         {5 * time.Second, 61, broken, true, 1},
		"a slow loop":         {10 * time.Minute, 3, broken, true, 1},
		"a short outage":      {5 * time.Second, 60, broken, true, 0},
		"two attempts":        {10 * time.Minute, 2, broken, true, 0},
		"once an hour":        {time.Hour, 10, broken, true, 0},
		"once for every run":  {5 * time.Second, 100, broken, false, 0},
		"the daemon stopping": {5 * time.Second, 100, context.Canceled, true, 0},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var failures Failures
				log := failures.Watch(slog.New(slog.DiscardHandler))
				for attempt := range test.attempts {
					run := "run-1"
					if !test.sameRun {
						run = fmt.Sprint("run-", attempt)
					}
					time.Sleep(test.pause)
					Warn(log.With("run", run), "failed to stop", test.err, "tries", attempt)
				}

				got := failures.Persistent()
				if len(got) != test.want {
					t.Fatalf("got %v, want %d failures", got, test.want)
				}
				if len(got) > 0 && (got[0].What != "failed to stop, run run-1" || got[0].Count != test.attempts) {
					t.Errorf("got %+v", got[0])
				}

				time.Sleep(max(2*test.pause, minSilence) + time.Second)
				if got := failures.Persistent(); len(got) > 0 {
					t.Errorf("after the failures ended, got %v", got)
				}
			})
		})
	}
}
