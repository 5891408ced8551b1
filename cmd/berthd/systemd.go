package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"berth/daemon/config"
)

// sdNotify sends a state, such as "READY=1", to systemd. Without systemd it does nothing.
func sdNotify(log *slog.Logger, state string) {
	if _, err := systemd.SdNotify(false /* unsetEnvironment */, state); err != nil {
		log.Warn("failed to notify systemd", "state", state, "error", err)
	}
}

// runWatchdog resets systemd's watchdog three times per timeout period, but only if check succeeds.
// It returns immediately if the watchdog isn't enabled.
func runWatchdog(ctx context.Context, log *slog.Logger, check func(context.Context) error) error {
	timeout, err := systemd.SdWatchdogEnabled(false /* unsetEnvironment */)
	if err != nil || timeout == 0 {
		return nil //nolint:nilerr // an invalid WATCHDOG_USEC means no watchdog
	}

	interval := timeout / 3
	tick := time.Tick(interval)
	for {
		checkCtx, cancel := context.WithTimeout(ctx, interval)
		err := check(checkCtx)
		cancel()
		if err == nil {
			sdNotify(log, systemd.SdNotifyWatchdog)
		} else if ctx.Err() == nil {
			log.Error("self-check failed; not resetting the systemd watchdog", "error", err)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// usesUnit reports whether systemd is running a berthd that uses c's data directory. It assumes that systemd's berthd
// uses the directory in the default config file.
func usesUnit(ctx context.Context, c config.Config) bool {
	_, err := os.Stat("/run/systemd/system")
	hasSystemd := err == nil
	return hasSystemd && isInstalled(c) && isUnitRunning(ctx)
}

// withUnitStopped stops berthd's units, calls work, and starts the units again. If the stop fails or is interrupted, it
// skips work but still starts the units, because systemd finishes stopping them even after systemctl has exited.
func withUnitStopped(ctx context.Context, work func() error) error {
	err := controlUnit(ctx, "stop")
	if err == nil {
		err = work()
	}

	startErr := controlUnit(context.WithoutCancel(ctx), "start")
	return errors.Join(err, startErr)
}

// controlUnit starts or stops berthd's socket and service units.
func controlUnit(ctx context.Context, verb string) error {
	out, err := exec.CommandContext(ctx, "systemctl", verb, "berthd.socket", "berthd.service").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s berthd: %w: %s", verb, err, out)
	}
	return nil
}

// isUnitRunning reports whether berthd's service unit has a process.
func isUnitRunning(ctx context.Context) bool {
	// Go by the output rather than the exit status. systemctl fails for a unit that's still starting, but such a unit
	// already uses the data directory.
	out, _ := exec.CommandContext(ctx, "systemctl", "is-active", "berthd.service").Output()
	state := strings.TrimSpace(string(out))
	return !slices.Contains([]string{"inactive", "failed", "unknown", ""}, state)
}

// notifySystemd tells systemd when the daemon is ready, and logs a line when the daemon stops.
func (p *components) notifySystemd(ctx context.Context) error {
	select {
	case <-p.daemon.Ready:
		sdNotify(p.log, systemd.SdNotifyReady)
	case <-ctx.Done():
	}

	<-ctx.Done()
	p.log.Info("stopping berthd; containers keep running", "cause", context.Cause(ctx))
	return nil
}

// checkAlive is the watchdog's health check. It returns an error if this server's Raft has shut down or ctx is done.
func (p *components) checkAlive(ctx context.Context) error {
	if server := p.daemon.Server; server != nil && server.Status().Role == "shutdown" {
		return errors.New("raft is shut down")
	}
	return ctx.Err()
}
