package main

import (
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"time"
)

// When the host shuts down, each container gets a grace period in which to exit. Meanwhile, berthd asks systemd for
// another stopExtension of time every stopExtensionInterval. That way, max_shutdown_grace is the only limit an operator
// has to set, and the unit's TimeoutStopSec still kills a berthd that hangs afterward.
const (
	stopExtension         = time.Minute
	stopExtensionInterval = 2 * time.Second
)

// isHostShuttingDown reports whether systemd is shutting down the host. It returns false if there is no systemd.
func isHostShuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	// Ignore the error, because systemctl exits with a nonzero status for every state except "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}

// stopContainers stops the containers when the host is shutting down, and delays the shutdown until they have exited.
// berthd.service is ordered after containerd, berth-guard, the network and local file systems, so systemd keeps those
// running in the meantime.
func (p *components) stopContainers(ctx context.Context) {
	cfg := p.live.current()
	limit := cfg.ShutdownGraceLimit()
	p.log.Info("node is shutting down; stopping containers", "max_shutdown_grace", limit.String())

	stopped := make(chan error, 1)
	go func() { stopped <- p.daemon.Agent.StopForShutdown(ctx, limit) }()

	// The agent has its own timeouts, but they don't help if it hangs in the kernel, such as on a dead disk.
	giveUp := time.After(limit + stopExtension)
	tick := time.Tick(stopExtensionInterval)
	for {
		extendStopTimeout(p.log)
		select {
		case <-tick:
		case <-giveUp:
			p.log.Warn("timed out stopping containers for node shutdown")
			return
		case err := <-stopped:
			if err != nil {
				p.log.Warn("failed to stop some containers for node shutdown", "error", err)
			}
			return
		}
	}
}

// extendStopTimeout asks systemd not to kill berthd within the next stopExtension.
func extendStopTimeout(log *slog.Logger) {
	state := fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=Waiting for containers to exit", stopExtension.Microseconds())
	sdNotify(log, state)
}
