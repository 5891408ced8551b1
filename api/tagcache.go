package api

import (
	"sync"
	"time"
)

const (
	// tagLifetime is the minimum time between registry lookups of a tag on behalf of read requests.
	tagLifetime = 5 * time.Minute
	// maxTags is the number of entries at which the cache is emptied.
	maxTags = 10_000
)

// TagCache remembers the last digest that a registry returned for each image tag, so that read requests don't have to
// wait for the registry. The cache is never used to choose the image that a container runs. The zero value is ready to
// use, and is safe for concurrent use.
type TagCache struct {
	mu   sync.Mutex
	tags map[string]cachedTag
}

type cachedTag struct {
	digest    string
	checkedAt time.Time
}

// Put stores the digest that a registry returned for reference.
func (c *TagCache) Put(reference, digest string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(reference, digest)
}

// Get returns the last known digest for reference, or "". If due is true, the caller should ask the registry for a
// fresh one. Only one caller per tagLifetime is told to do so.
func (c *TagCache) Get(reference string) (digest string, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	tag := c.tags[reference]
	due = time.Since(tag.checkedAt) >= tagLifetime
	if due {
		c.put(reference, tag.digest) // resets checkedAt, so that other callers don't also ask the registry
	}
	return tag.digest, due
}

// put is like Put, but c.mu must be held.
func (c *TagCache) put(reference, digest string) {
	if c.tags == nil || len(c.tags) >= maxTags {
		c.tags = map[string]cachedTag{}
	}
	c.tags[reference] = cachedTag{digest: digest, checkedAt: time.Now()}
}
