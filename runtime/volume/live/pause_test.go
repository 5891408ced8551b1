package live

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/chunks"
)

func TestTimerEndsPauseWhileDiskAndNetworkHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var paused time.Duration
		writes := 0
		x := &transfer{keepAlive: time.Tick(chunks.KeepAliveInterval), disk: Disk{Pause: func(context.Context) (func(), error) {
			began := time.Now()
			return func() { paused = time.Since(began) }, nil
		}}}
		x.stream, _ = chunks.NewWriter(writerFunc(func([]byte) error { writes++; time.Sleep(time.Hour); return nil }), &chunks.List{}, 1)
		for i, want := range []time.Duration{shortPause, shortPause, shortPause, shortPause, shortPause, longPause} {
			writes = 0
			x.withKeepAlive(func() error {
				return x.whilePaused(t.Context(), x.pauseLimit(), func(context.Context) error { time.Sleep(time.Minute); return nil })
			})
			if paused != want || writes == 0 {
				t.Errorf("pause %d took %v, want %v; %d signs of life", i, paused, want, writes)
			}
		}
	})
}
