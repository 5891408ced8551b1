package heap

import (
	goruntime "runtime"
	"runtime/metrics"
	"testing"
)

func TestLargeHeapGetsLessGarbage(t *testing.T) {
	t.Setenv("GOGC", "")
	LimitGarbage()
	for _, c := range []struct {
		liveBytes int
		percent   uint64
	}{{10 * maxGarbage, minPercent}, {1, maxPercent}} {
		live, percent := make([]byte, c.liveBytes), []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for range 10_000 { // the limit follows a collection in another goroutine
			goruntime.GC()
			if metrics.Read(percent); percent[0].Value.Uint64() == c.percent {
				break
			}
		}
		if got := percent[0].Value.Uint64(); got != c.percent {
			t.Errorf("a heap of %d bytes may grow by %d %%, want %d %%", c.liveBytes, got, c.percent)
		}
		goruntime.KeepAlive(live)
	}
}
