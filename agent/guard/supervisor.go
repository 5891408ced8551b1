package guard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os/exec"
	"syscall"
	"time"

	"berth/internal/retry"
)

const (
	// checkInterval is how often the guard is checked. It's short, because no deadlines are enforced between a guard's
	// exit and its restart.
	checkInterval = 2 * time.Second
	// startTimeout limits the wait for the guard to start, or to exit. It's polled every pollInterval meanwhile.
	startTimeout = 30 * time.Second
	pollInterval = 20 * time.Millisecond
)

// Supervisor keeps this host's guard running. The guard is a separate process that stops runs at their deadlines, and
// it outlives its supervisor.
type Supervisor struct {
	*Client
	// Start starts the guard. Use StartUnit or StartProcess to get one.
	Start func(context.Context) error
	Log   *slog.Logger
	pid   int // the PID of the guard that last responded
}

// Run restarts the guard whenever it stops responding, until ctx is done.
func (s *Supervisor) Run(ctx context.Context) error {
	for retry.Sleep(ctx, checkInterval, nil) {
		s.EnsureRunning(ctx)
	}
	return nil
}

// EnsureRunning starts the guard if it isn't responding. A failure is only logged, because the caller can carry on
// without a guard: only runs with a time or budget limit need one.
func (s *Supervisor) EnsureRunning(ctx context.Context) {
	status, err := s.Status(ctx)
	if err != nil && ctx.Err() == nil {
		status, err = s.startAndWait(ctx)
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		s.Log.Error("berth-guard isn't responding; runs with a time or budget limit can't start", "error", err)
		return
	}

	// Log the status once for each new guard process.
	if status.Pid != s.pid {
		s.pid = status.Pid
		s.Log.Info("berth-guard is running", "pid", status.Pid, "entries", status.Entries)
		for _, missing := range status.Missing {
			s.Log.Warn("berth-guard isn't fully protected", "missing", missing)
		}
	}
}

// startAndWait starts the guard, and returns its status once it responds.
func (s *Supervisor) startAndWait(ctx context.Context) (status Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	if err := s.Start(ctx); err != nil {
		return Status{}, err
	}

	retry.Poll(ctx, pollInterval, startTimeout, func() bool {
		status, err = s.Status(ctx)
		return err == nil
	})
	return status, err
}

// StartUnit returns a function for Supervisor.Start that starts the guard's systemd unit.
func StartUnit(unit string) func(context.Context) error {
	return func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, "systemctl", "start", unit).CombinedOutput()
		if err != nil {
			return fmt.Errorf("start %s: %w: %s. For details: journalctl -u %s", unit, err, bytes.TrimSpace(out), unit)
		}
		return nil
	}
}

// StartProcess returns a function for Supervisor.Start that runs the guard as a daemon, using the berth-helper binary
// at helper.
func StartProcess(helper, dir, socket string) func(context.Context) error {
	return func(ctx context.Context) error {
		// #nosec G204 -- berth's own program
		cmd := exec.CommandContext(ctx, helper, "guard", "--dir", dir, "--socket", socket, "--daemon")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("start berth-guard: %w: %s", err, bytes.TrimSpace(out))
		}
		return nil
	}
}

// Shutdown clears all deadlines and stops the guard. Call it only when the host has no berth containers left. If
// the guard runs under systemd, systemd then starts a new one with no deadlines.
func Shutdown(ctx context.Context, client *Client) error {
	entries, err := client.List(ctx)
	if isNotListening(err) {
		return nil
	}

	// Try every step even if an earlier one fails, and report all the errors together.
	errs := []error{err}
	for i := range entries {
		errs = append(errs, client.Clear(ctx, entries[i].Run))
	}

	stopping, statusErr := client.Status(ctx)
	quitErr := client.Quit(ctx)
	errs = append(errs, statusErr, quitErr)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("stop berth-guard: %w", err)
	}

	// The old guard is gone once nothing is listening, or a different process responds.
	exited := retry.Poll(ctx, pollInterval, startTimeout, func() bool {
		status, err := client.Status(ctx)
		if err != nil {
			return isNotListening(err)
		}
		return status.Pid != stopping.Pid
	})
	if !exited {
		return fmt.Errorf("berth-guard (PID %d) didn't exit within %s", stopping.Pid, startTimeout)
	}
	return nil
}

// isNotListening reports whether err means that no guard is listening on the socket. A paused guard still listens.
func isNotListening(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist)
}
