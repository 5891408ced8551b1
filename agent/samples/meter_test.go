package samples

import (
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
)

// Old samples don't count: the driver may hang while the GPU works.
func TestAgeOfSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, isCurrent := range map[time.Duration]bool{2 * Interval: true, 2*Interval + 1: false} {
			var m Meter
			m.latest.Store(&deviceSamples{list: []gpu.Sample{{UUID: "GPU-1", IdleSince: time.Now().Add(-time.Hour)}}, at: time.Now().Add(-age)})
			if _, err := m.Samples(t.Context()); (err == nil) != isCurrent || m.IsIdle("GPU-1") != isCurrent {
				t.Errorf("after %s: idle %t, %v", age, m.IsIdle("GPU-1"), err)
			}
		}
	})
}
