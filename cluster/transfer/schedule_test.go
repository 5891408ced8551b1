package transfer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"berth/state"
	"berth/state/statetest"
)

func TestRareScanDoesntDelayTheNext(t *testing.T) {
	for isRare, want := range map[bool]time.Duration{true: minScanPause, false: maxScanPause} {
		synctest.Test(t, func(t *testing.T) {
			d := &Driver{Cluster: &lab{store: statetest.New()}, IsLeader: func() bool { return true }, Now: time.Now}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var ended time.Time
			d.proposeDue(ctx, func(_, _ state.View) bool { return true }, func(_ state.View, now time.Time) ([]state.Command, bool) {
				if !ended.IsZero() {
					if cancel(); now.Sub(ended) != want {
						t.Errorf("pause after a slow scan (rare: %t) is %s, want %s", isRare, now.Sub(ended), want)
					}
				}
				time.Sleep(time.Second)
				ended = time.Now()
				return nil, isRare
			})
		})
	}
}
