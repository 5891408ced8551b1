package metrics

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A sample is shown up to its maximum age.
func TestCachedSampleAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cachedSample[int]
		c.set(1)
		time.Sleep(time.Minute)
		if c.get(time.Minute) != 1 || c.get(time.Minute-1) != 0 {
			t.Errorf("a minute later: %d, %d", c.get(time.Minute), c.get(time.Minute-1))
		}
	})
}

// A sample by another caller replaces the next one if it is younger than half an interval.
func TestRefreshInterval(t *testing.T) {
	for age, want := range map[time.Duration]int{5*time.Second - 1: 1, 5 * time.Second: 2} {
		synctest.Test(t, func(t *testing.T) {
			var c cachedSample[int]
			reads := 0
			ctx, cancel := context.WithCancel(t.Context())
			go c.refresh(ctx, 10*time.Second, func(context.Context) (int, error) { reads++; return reads, nil })
			time.Sleep(10*time.Second - age)
			c.set(0)
			time.Sleep(age + time.Second)
			cancel()
			synctest.Wait()
			if reads != want {
				t.Errorf("with a reading %s ago: %d reads, want %d", age, reads, want)
			}
		})
	}
}
