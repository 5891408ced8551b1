package api

import (
	"sync"
	"time"
)

const (
	// tagLifetime is the least time between two lookups of a tag that only reads have caused.
	tagLifetime = 5 * time.Minute
	maxTags     = 10_000
)

// TagCache remembers what registries have last said about image tags, so that reads needn't wait for a registry. It
// never decides which image runs. The zero value is ready, and safe for concurrent use.
type TagCache struct {
	mu   sync.Mutex
	tags map[string]cachedTag
}

type cachedTag struct {
	digest    string
	checkedAt time.Time
}

// Put stores the answer of a registry.
func (c *TagCache) Put(reference, digest string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(reference, digest)
}

// Get returns the last known digest, or "". If due is true, the caller should ask the registry; other callers aren't
// told so for tagLifetime.
func (c *TagCache) Get(reference string) (digest string, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tag := c.tags[reference]
	if due = time.Since(tag.checkedAt) >= tagLifetime; due {
		c.put(reference, tag.digest)
	}
	return tag.digest, due
}

func (c *TagCache) put(reference, digest string) {
	if c.tags == nil || len(c.tags) >= maxTags {
		c.tags = map[string]cachedTag{}
	}
	c.tags[reference] = cachedTag{digest, time.Now()}
}
