package config

import (
	"fmt"
	"path/filepath"
)

// Backups configures where a cluster without a bucket or a second node stores its backups.
type Backups struct {
	Dir string `toml:"dir" reload:"true" help:"directory for backups, on a second disk or a network mount (default: other nodes or the cluster's bucket)"`
}

func (b *Backups) validate() error {
	if b.Dir != "" && !filepath.IsAbs(b.Dir) {
		return fmt.Errorf("config: backups.dir must be an absolute path, e.g. /mnt/backup/berth (got %q)", b.Dir)
	}
	return nil
}

// CleanDir returns Dir as cleaned by filepath.Clean, or "" if it isn't set.
func (b *Backups) CleanDir() string {
	if b.Dir == "" {
		return ""
	}
	return filepath.Clean(b.Dir)
}
