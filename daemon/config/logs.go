package config

import "fmt"

// Logs limits the disk space for the output of finished runs. While there is space, each log is kept for the data
// retention period of the workspace that the run belongs to.
type Logs struct {
	MaxMiB int64 `toml:"max_mib" reload:"true" help:"disk space for logs of finished runs on this node, in MiB; when full, the heaviest user's oldest logs are deleted first"`
}

func (l *Logs) validate() error {
	if l.MaxMiB < 1 || l.MaxMiB > maxSize {
		return fmt.Errorf("config: logs.max_mib must be between 1 and %d (got %d)", maxSize, l.MaxMiB)
	}
	return nil
}
