package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"berth/agent/guard"
	"berth/daemon/config"
)

// guardUnit is the systemd unit of the guard, the process that ends runs at their deadlines even without berthd. The
// unit comes with berth's installation package, and works only with the run directory guardUnitRunDir.
const (
	guardUnit       = "berth-guard.service"
	guardUnitRunDir = "/run/berth"
)

func guardDir(c config.Config) string    { return filepath.Join(c.RunDir, "guard") }
func guardSocket(c config.Config) string { return filepath.Join(guardDir(c), "guard.sock") }

// openGuard starts the guard if none is running. A guard that doesn't start is logged
// and tried again by the supervisor; berthd starts without it.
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

// hasGuardUnit reports whether systemd has started this berthd from the installation package.
func hasGuardUnit(c config.Config) bool {
	if os.Getenv("INVOCATION_ID") == "" || c.RunDir != guardUnitRunDir {
		return false
	}
	_, err := os.Stat(filepath.Join("/lib/systemd/system", guardUnit))
	return err == nil
}
