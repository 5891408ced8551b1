package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"

	"berth/agent/guard"
	"berth/runtime/logwriter"
)

// The guard (package guard) is a small process on the host that stops containers at their deadline, even while berthd
// is down. With --daemon, this program starts a copy of itself with --detached, waits for it to respond, and exits.

// guardArgs are the flags of `berth-helper guard`.
type guardArgs struct {
	dir, socket string
	daemon      bool // start a guard in the background, unless one is running
	detached    bool // this process is the guard in the background
}

// runGuard runs a guard in the foreground or starts one in the background.
func runGuard(args []string) error {
	var a guardArgs
	flags := flag.NewFlagSet("guard", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&a.dir, "dir", "", "")
	flags.StringVar(&a.socket, "socket", "", "")
	flags.BoolVar(&a.daemon, "daemon", false, "")
	flags.BoolVar(&a.detached, "detached", false, "")

	err := flags.Parse(args)
	if err == nil {
		err = a.run(flags.Args())
	}
	if err != nil {
		return fmt.Errorf("berth-helper guard: %w", err)
	}
	return nil
}

// run validates the flags, and then starts or runs the guard. extra holds any arguments after the flags.
func (a guardArgs) run(extra []string) error {
	if !filepath.IsAbs(a.dir) || !filepath.IsAbs(a.socket) || len(extra) > 0 {
		return errors.New("--dir and --socket are required and must be absolute paths (the only other flag is --daemon)")
	}
	if a.daemon {
		return startGuard(a)
	}
	return runGuardServer(a)
}

// guardLogMax is the size limit in bytes for a background guard's log. One rotated log of the same size may also exist.
const guardLogMax = 1 << 20

func guardLog(dir string) string { return filepath.Join(dir, "guard.log") }

// runGuardServer runs the guard until SIGTERM, SIGINT or a Quit request.
func runGuardServer(a guardArgs) error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()

	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	// The guard writes a notice.json file for each container, which all of that container's users must be able to read.
	unix.Umask(0o022)
	protection := guard.Protect() // against swapping and the OOM killer

	// A background guard moves to its own cgroup, so that it outlives its parent's, and logs to a file.
	logOutput := io.Writer(os.Stderr)
	var cgroupErr error
	if a.detached {
		cgroupErr = guard.EnterOwnCgroup()
		defer func() { _ = guard.LeaveOwnCgroup() }() // best effort, since the process is exiting

		file := &logwriter.CappedFile{Path: guardLog(a.dir), Limit: guardLogMax}
		defer file.Close()
		logOutput = file
	}

	protection.RecordCgroup(cgroupErr)
	server := guard.Server{
		Dir:        a.dir,
		Socket:     a.socket,
		Protection: protection,
		Ready:      notifyReady,
		Log:        slog.New(slog.NewTextHandler(logOutput, nil)),
	}
	return server.Run(ctx)
}

// notifyReady tells systemd that the guard has started. If systemd's watchdog is enabled, it starts a goroutine that
// pings the watchdog until the process exits. Errors are ignored, because the guard works without systemd.
func notifyReady() {
	const unsetEnvironment = false // later calls need systemd's variables too
	_, _ = daemon.SdNotify(unsetEnvironment, daemon.SdNotifyReady)

	timeout, _ := daemon.SdWatchdogEnabled(unsetEnvironment)
	if timeout <= 0 {
		return
	}
	go func() {
		for range time.Tick(timeout / 3) {
			_, _ = daemon.SdNotify(unsetEnvironment, daemon.SdNotifyWatchdog)
		}
	}()
}
