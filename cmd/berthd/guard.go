package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"berth/agent/guard"
	"berth/daemon/config"
)

// The guard is a separate process that stops containers at their deadlines, even if berthd is down. It runs as the
// systemd unit guardUnit where possible, and otherwise as a process that berthd starts directly. The unit ships in
// berth's package and only works if the run directory is guardUnitRunDir.
const (
	guardUnit       = "berth-guard.service"
	guardUnitRunDir = "/run/berth"
)

func guardDir(c config.Config) string    { return filepath.Join(c.RunDir, "guard") }
func guardSocket(c config.Config) string { return filepath.Join(guardDir(c), "guard.sock") }

// openGuard starts the guard unless it's already running. If that fails, berthd starts anyway, and the returned
// supervisor logs the failure and keeps trying.
func openGuard(ctx context.Context, c config.Config, log *slog.Logger) (*guard.Supervisor, error) {
	helper, err := findHelper()
	if err != nil {
		return nil, err
	}

	s := &guard.Supervisor{
		Client: guard.NewClient(guardSocket(c)),
		Log:    log,
		Start:  guard.StartProcess(helper, guardDir(c), guardSocket(c)),
	}
	if hasGuardUnit(c) {
		s.Start = guard.StartUnit(guardUnit)
	}

	s.EnsureRunning(ctx)
	return s, nil
}

// hasGuardUnit reports whether guardUnit can be used: it's installed, systemd started this berthd, and the run
// directory matches.
func hasGuardUnit(c config.Config) bool {
	startedBySystemd := os.Getenv("INVOCATION_ID") != ""
	if !startedBySystemd || c.RunDir != guardUnitRunDir {
		return false
	}
	_, err := os.Stat(filepath.Join("/lib/systemd/system", guardUnit))
	return err == nil
}
