package main

import (
	"context"
	"log/slog"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/runtime"
)

// hostShutdownGrace is the time that programs get to save their work when the host shuts down.
// TimeoutStopSec of berthd.service is longer.
const hostShutdownGrace = 45 * time.Second

// isHostShuttingDown reports whether systemd is shutting down the host. The result is false without systemd.
func isHostShuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// The error is ignored, because systemctl fails for every state except "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}

// stopContainers stops all containers of a host that shuts down, and waits for their end. Otherwise
// systemd would send SIGTERM to all processes at once, including processes that a program needs to
// save its work. The agent ended earlier, so the cluster learns about the end of the runs after the
// reboot.
func stopContainers(ctx context.Context, r runtime.Runtime, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, hostShutdownGrace)
	defer cancel()
	containers, err := r.List(ctx)
	if err != nil {
		log.Warn("can't stop containers gracefully for node shutdown", "error", err)
		return
	}
	var group errgroup.Group
	for _, c := range containers {
		if c.State != runtime.StateRunning {
			continue
		}
		group.Go(func() error {
			if err := r.Signal(ctx, c.ID, c.StopSignal); err != nil {
				return err
			}
			_, err := r.Wait(ctx, c.ID)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		log.Warn("some containers didn't stop gracefully before node shutdown", "error", err)
	}
}
