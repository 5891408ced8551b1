package config

import "fmt"

// Logs limits the disk space for the output of ended runs. Within the limit, the output is kept for the data
// retention period of the run's workspace.
type Logs struct {
	MaxMiB int64 `toml:"max_mib" reload:"true" help:"disk space in MiB for the output of all ended runs of this node; beyond it the person with the most output loses the oldest"`
}

func (l *Logs) validate() error {
	if l.MaxMiB < 1 || l.MaxMiB > maxSize {
		return fmt.Errorf("config: logs.max_mib %d: want 1 to %d", l.MaxMiB, maxSize)
	}
	return nil
}
