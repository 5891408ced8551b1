package metrics

import (
	"context"
	"sync"
	"time"
)

// cachedSample has the latest value of a source that may be slow.
type cachedSample[T any] struct {
	mu     sync.Mutex
	value  T
	readAt time.Time
}

// refresh reads the source at each interval until ctx ends. It skips a read if another
// caller has set a value within the last half interval. A whole interval would be wrong:
// the previous read of refresh itself ended a little less than an interval ago.
func (c *cachedSample[T]) refresh(ctx context.Context, interval time.Duration, read func(context.Context) (T, error)) {
	runEvery(ctx, interval, func() {
		if c.age() < interval/2 {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		if value, err := read(ctx); err == nil { // error ignored: the old value expires after maxSampleAge
			c.set(value)
		}
	})
}

func (c *cachedSample[T]) set(value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.value = value
	c.readAt = time.Now()
}

// age is very long when there is no value yet.
func (c *cachedSample[T]) age() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.readAt)
}

// get returns the zero value if the latest value is older than maxAge.
func (c *cachedSample[T]) get(maxAge time.Duration) (value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) > maxAge {
		return value
	}
	return c.value
}
