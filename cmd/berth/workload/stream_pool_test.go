package workload

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStreamPoolIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p streamPool
		start := time.Now()
		for range 2*maxLogStreams + 1 {
			p.add(func() { time.Sleep(time.Second) })
		}
		if p.wait(); time.Since(start) != 3*time.Second || p.active != 0 {
			t.Errorf("took %s, with %d slots still in use", time.Since(start), p.active)
		}
	})
}
