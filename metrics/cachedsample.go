package metrics

import (
	"context"
	"sync"
	"time"
)

// cachedSample caches the latest value read from a source that may be slow.
type cachedSample[T any] struct {
	mu     sync.Mutex
	value  T
	readAt time.Time
}

// refresh calls read once per interval and caches the result, until ctx is done.
func (c *cachedSample[T]) refresh(ctx context.Context, interval time.Duration, read func(context.Context) (T, error)) {
	runEvery(ctx, interval, func() {
		// Skip this read if another caller has set a value recently. The threshold is half an interval, because this
		// loop's own previous read finished slightly less than a whole interval ago.
		if c.age() < interval/2 {
			return
		}

		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()

		value, err := read(ctx)
		if err != nil {
			return // Keep the old value, which expires after maxSampleAge.
		}
		c.set(value)
	})
}

func (c *cachedSample[T]) set(value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.value = value
	c.readAt = time.Now()
}

// age returns the time since the value was last set. It's very large if there is no value yet.
func (c *cachedSample[T]) age() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.readAt)
}

// get returns the latest value, or the zero value if the latest is older than maxAge.
func (c *cachedSample[T]) get(maxAge time.Duration) (value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) > maxAge {
		return value
	}
	return c.value
}
