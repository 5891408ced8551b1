package doctor

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
)

// Timing fsync writes about 300 KiB, counting the journal. Doing that whenever berthd runs its checks would wear out an
// SD card, so berthd reuses the result.
const (
	minSyncAge = time.Minute // how long the first slow result is reused
	maxSyncAge = time.Hour   // how long any result is reused at most
)

// WithCachedSync returns a Host that times fsync only now and then, for checks that run over and over. Its Sync isn't
// safe for concurrent use, and must always be called with the same directory.
func (h Host) WithCachedSync() Host {
	cache := &syncCache{measure: h.Sync, probe: probeDisk}
	h.Sync = cache.sync
	return h
}

// syncCache remembers the result of Host.Sync.
type syncCache struct {
	measure func(dir string) ([]time.Duration, error)
	probe   func(dir string) error

	took      []time.Duration
	expires   time.Time // zero if there's no result
	slowSince time.Time // zero unless the result is slow
}

func (c *syncCache) sync(dir string) ([]time.Duration, error) {
	// The probe notices right away if the disk fails or hangs.
	now := time.Now()
	if now.Before(c.expires) && c.probe(dir) == nil {
		return c.took, nil
	}

	took, err := c.measure(dir)
	if err != nil || len(took) == 0 {
		c.expires = time.Time{}
		return took, err
	}

	c.took = took
	if medianOf(took) <= maxFsync {
		c.slowSince = time.Time{}
		c.expires = now.Add(maxSyncAge)
		return took, nil
	}

	// Wait for as long as the disk has been slow. The warning about a disk that was only busy then clears soon, and a
	// disk that's always slow ends up being left alone like a fast one.
	if c.slowSince.IsZero() {
		c.slowSince = now
	}
	slowFor := now.Sub(c.slowSince)
	c.expires = now.Add(min(max(slowFor, minSyncAge), maxSyncAge))
	return took, nil
}

// probeDisk checks that the disk that holds dir is writable and responds, without giving it anything new to write.
func probeDisk(dir string) error {
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return err
	}
	return durablefile.SyncDir(dir)
}

func medianOf(times []time.Duration) time.Duration {
	sorted := slices.Sorted(slices.Values(times))
	return sorted[len(sorted)/2]
}
