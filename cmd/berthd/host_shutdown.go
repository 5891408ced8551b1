package main

import (
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"time"
)

// While runs use their grace periods, berthd keeps asking systemd for more time. So max_shutdown_grace is the only
// limit to set, and TimeoutStopSec of berthd.service still ends a berthd that hangs afterwards.
const (
	stopExtension         = time.Minute
	stopExtensionInterval = 2 * time.Second
)

// isHostShuttingDown reports whether systemd is shutting down the host. The result is false without systemd.
func isHostShuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// The error is ignored, because systemctl fails for every state except "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}

// stopContainers stops the containers of a host that is shutting down, and holds up the shutdown until they've exited.
// berthd.service is ordered after containerd, the guard, the network and local file systems, so these stay up meanwhile.
func (p *components) stopContainers(ctx context.Context) {
	config := p.live.current()
	limit := config.ShutdownGraceLimit()
	p.log.Info("node is shutting down; stopping containers", "max_shutdown_grace", limit.String())

	stopped := make(chan error, 1)
	go func() { stopped <- p.daemon.Agent.StopForShutdown(ctx, limit) }()

	// The agent bounds each of its steps. This deadline is for one that hangs in the kernel, such as on a dead disk.
	giveUp := time.After(limit + stopExtension)
	for tick := time.Tick(stopExtensionInterval); ; {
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
	sdNotify(log, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=Waiting for containers to exit", stopExtension.Microseconds()))
}
