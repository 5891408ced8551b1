package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
	"berth/internal/retry"
)

const (
	// guardStartTimeout is how long to wait for a new guard to respond.
	guardStartTimeout = 5 * time.Second
	guardPollInterval = 10 * time.Millisecond
)

// startGuard starts a guard (the process that stops containers at their deadline) for a.dir, unless one is already
// running. A new guard has its own session, cgroup and log, and is reparented to init when this process exits.
//
// A running guard holds a lock on the directory. If no guard responds after the first attempt, the second attempt kills
// the lock's holder first. No deadlines are lost, because the new guard loads them from disk.
func startGuard(a guardArgs) error {
	ctx := context.Background()
	client := guard.NewClient(a.socket)
	status, err := client.Status(ctx)

	for attempt := 0; err != nil && attempt < 2; attempt++ {
		holder := guard.LockHolder(a.dir) // a PID, or 0 if the directory isn't locked
		canKillHolder := holder > 1       // PID 1 is init
		if attempt > 0 && canKillHolder {
			fmt.Printf("killing unresponsive guard for %s (pid %d)\n", a.dir, holder)
			_ = unix.Kill(holder, unix.SIGKILL) // it may have just exited
			retry.Poll(ctx, guardPollInterval, guardStartTimeout, func() bool { return guard.LockHolder(a.dir) == 0 })
		}

		pid, startErr := startDetached(a)
		if startErr != nil {
			return startErr
		}

		// This updates status and err, so the loop ends if a guard responded to the last poll.
		retry.Poll(ctx, guardPollInterval, guardStartTimeout, func() bool {
			status, err = client.Status(ctx)
			if err != nil {
				return false
			}
			// Wait until the new process is the guard, or has exited because another guard holds the lock.
			return status.Pid == pid || unix.Kill(pid, 0) != nil
		})
	}

	if err != nil {
		return fmt.Errorf("guard isn't responding: %w (last log lines: %s)", err, logTail(guardLog(a.dir)))
	}

	fmt.Printf("guard for %s is running (pid %d)\n", a.dir, status.Pid)
	return nil
}

// startDetached starts a guard process in the background. If another guard has locked the directory, the new process
// exits right away. The caller must wait for that exit, or the new process could end up taking the lock later.
func startDetached(a guardArgs) (pid int, err error) {
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return 0, err
	}

	out, err := os.OpenFile(guardLog(a.dir), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer out.Close()

	// The guard must not inherit open files. Kernels before 5.11 don't support this
	// call, but berthd passes no open files anyway.
	err = unix.CloseRange(3, ^uint(0), unix.CLOSE_RANGE_CLOEXEC)
	unsupported := errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EINVAL)
	if err != nil && !unsupported {
		return 0, fmt.Errorf("close inherited files: %w", err)
	}

	child := &exec.Cmd{
		Path:        "/proc/self/exe",
		Args:        []string{os.Args[0], "guard", "--detached", "--dir", a.dir, "--socket", a.socket},
		Dir:         "/",
		Env:         []string{"PATH=" + os.Getenv("PATH")},
		Stdout:      out,
		Stderr:      out,
		SysProcAttr: &unix.SysProcAttr{Setsid: true},
	}
	if err := child.Start(); err != nil {
		return 0, err
	}

	go func() { _ = child.Wait() }() // avoids a zombie
	return child.Process.Pid, nil
}

// logTail returns the end of a log file for use in an error message, or the reason that it can't be read.
func logTail(file string) string {
	const maxBytes = 1000
	text, err := os.ReadFile(file) // #nosec G304 -- the guard's own log
	if err != nil {
		return err.Error()
	}

	if len(text) > maxBytes {
		text = text[len(text)-maxBytes:]
	}
	return strings.TrimSpace(string(text))
}
