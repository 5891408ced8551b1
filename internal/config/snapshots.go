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
	Every string `toml:"every" reload:"true" help:"time between two snapshots of the cluster's state, such as 24h; 0: no snapshots"`
	Keep  int64  `toml:"keep" reload:"true" help:"number of snapshots that are kept"`
	Dir   string `toml:"dir" reload:"true" help:"directory of the snapshots; default: snapshots in data_dir"`
}

func (s *Snapshots) validate() error {
	every, err := time.ParseDuration(s.Every)
	switch {
	case err != nil || every < 0 || every > 0 && every < time.Minute:
		return fmt.Errorf("config: snapshots.every %q: want at least one minute, such as 30m or 24h, or 0 for no snapshots", s.Every)
	case s.Keep < 1 || s.Keep > 10_000:
		return fmt.Errorf("config: snapshots.keep %d: want 1 to 10000", s.Keep)
	case s.Dir != "" && !filepath.IsAbs(s.Dir):
		return fmt.Errorf("config: snapshots.dir %q: want the absolute path of a directory, such as /mnt/backup/berth", s.Dir)
	}
	return nil
}

func (c *Config) SnapshotSchedule() snapshots.ScheduleConfig {
	every, _ := time.ParseDuration(c.Snapshots.Every) // validate has checked the duration
	return snapshots.ScheduleConfig{Dir: cmp.Or(c.Snapshots.Dir, filepath.Join(c.DataDir, "snapshots")), Interval: every, MaxFiles: int(c.Snapshots.Keep)}
}
