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

// refresh calls read once per interval until ctx is done. It skips a read if another caller
// has set a value within the last half interval. Using a whole interval would be wrong,
// because refresh's own previous read finished slightly less than an interval ago.
func (c *cachedSample[T]) refresh(ctx context.Context, interval time.Duration, read func(context.Context) (T, error)) {
	runEvery(ctx, interval, func() {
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
