package config

import (
	"fmt"
	"path/filepath"
)

// Backups configures a directory for the cluster's backups. It's meant for clusters that have neither an object storage
// bucket nor a second node to store backups on.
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
