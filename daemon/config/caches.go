package config

import "fmt"

// Caches limits the disk space for the files that jobs keep in ~/.cache.
type Caches struct {
	MaxMiB int64 `toml:"max_mib" help:"disk space for all job caches on this node, in MiB; they never take more than half of the spare space (0 to disable)"`
}

func (c *Caches) validate() error {
	if c.MaxMiB < 0 || c.MaxMiB > maxSize {
		return fmt.Errorf("config: caches.max_mib must be between 0 and %d (got %d)", maxSize, c.MaxMiB)
	}
	return nil
}
