package config

import (
	"fmt"
	"time"
)

// longestStopGrace is the maximum value of model.Spec.StopGrace, the time that a container is given to exit before it's
// killed. It's well below the 30 minutes after which systemd forces a reboot.
const longestStopGrace = 10 * time.Minute

func (c *Config) validateShutdown() error {
	limit, err := time.ParseDuration(c.MaxShutdownGrace)
	if err != nil || limit < 0 || limit > longestStopGrace {
		return fmt.Errorf(
			"config: max_shutdown_grace must be a duration between 0 and 10m, the longest --stop-grace (got %q)",
			c.MaxShutdownGrace)
	}
	return nil
}

// ShutdownGraceLimit returns how long a reboot or poweroff waits for runs to exit.
func (c *Config) ShutdownGraceLimit() time.Duration {
	limit, _ := time.ParseDuration(c.MaxShutdownGrace) // already checked by Validate
	return limit
}
