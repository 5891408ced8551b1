package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"

	"berth/state/snapshots"
)

// Snapshots configures this server's scheduled snapshots of the cluster's state.
type Snapshots struct {
	Every string `toml:"every" reload:"true" help:"interval between cluster state snapshots, e.g. 24h (0 to disable)"`
	Keep  int64  `toml:"keep" reload:"true" help:"number of snapshots to keep"`
	Dir   string `toml:"dir" reload:"true" help:"snapshot directory (default: data_dir/snapshots)"`
}

func (s *Snapshots) validate() error {
	every, err := time.ParseDuration(s.Every)
	validInterval := every == 0 || every >= time.Minute
	switch {
	case err != nil || !validInterval:
		return fmt.Errorf(
			"config: snapshots.every must be a duration of at least 1m, e.g. 24h, or 0 to disable (got %q)", s.Every)
	case s.Keep < 1 || s.Keep > 10_000:
		return fmt.Errorf("config: snapshots.keep must be between 1 and 10000 (got %d)", s.Keep)
	case s.Dir != "" && !filepath.IsAbs(s.Dir):
		return fmt.Errorf("config: snapshots.dir must be an absolute path, e.g. /mnt/backup/berth (got %q)", s.Dir)
	}
	return nil
}

// SnapshotSchedule returns the settings in the form that package snapshots uses.
func (c *Config) SnapshotSchedule() snapshots.ScheduleConfig {
	every, _ := time.ParseDuration(c.Snapshots.Every) // already checked by Validate
	return snapshots.ScheduleConfig{
		Dir:      cmp.Or(c.Snapshots.Dir, filepath.Join(c.DataDir, "snapshots")),
		Interval: every,
		MaxFiles: int(c.Snapshots.Keep),
	}
}
