package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// findContainerd returns the PID of the containerd whose configuration file is in dir, or 0 if there is none.
//
// Two other kinds of processes can have the same command line. One is a child that containerd has just forked, which
// isn't a session leader. The other is a process in a container, which is in a different PID namespace.
func findContainerd(dir string) int {
	for _, pid := range findProcesses("--config", filepath.Join(dir, configName)) {
		session, err := unix.Getsid(pid)
		if err == nil && session == pid && sharesPIDNamespace(pid) {
			return pid
		}
	}
	return 0
}

func sharesPIDNamespace(pid int) bool {
	own, ownErr := os.Readlink("/proc/self/ns/pid")
	other, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return ownErr == nil && err == nil && own == other
}

// findProcesses returns the PIDs of processes whose command line contains args as consecutive arguments.
func findProcesses(args ...string) []int {
	wanted := []byte("\x00" + strings.Join(args, "\x00") + "\x00")
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // only fails for a malformed pattern

	var pids []int
	for _, file := range files {
		cmdline, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(cmdline, wanted) {
			continue
		}

		procDir := filepath.Dir(file)
		if pid, err := strconv.Atoi(filepath.Base(procDir)); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// signalAndWait sends a signal to a process and waits for it to exit. A zombie counts as exited.
func signalAndWait(ctx context.Context, pid int, signal unix.Signal) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	if err := unix.PidfdSendSignal(fd, signal, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}

	// A pidfd becomes readable when the process exits. Use a short timeout, to notice when ctx is done.
	const pollTimeoutMillis = 100
	for ctx.Err() == nil {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, pollTimeoutMillis)
		if n > 0 {
			return nil
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
	return fmt.Errorf("process %d: %w", pid, context.Cause(ctx))
}
