package guard

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// lock takes an exclusive lock on the guard's directory, or returns ErrLocked if another guard has it. The kernel
// releases the lock when the process exits.
func lock(dir string) (unlock func(), err error) {
	file, err := os.OpenFile(lockFile(dir), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = file.Close() // nothing has been written
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}

	// Record this process's PID for LockHolder.
	pid := strconv.Itoa(os.Getpid())
	if err := os.WriteFile(lockFile(dir), []byte(pid), 0o600); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() { _ = file.Close() }, nil
}

// LockHolder returns the PID of the guard that has locked dir, or 0 if there is none or the PID can't be read.
func LockHolder(dir string) int {
	file, err := os.Open(lockFile(dir))
	if err != nil {
		return 0
	}
	defer file.Close()

	// Probe with a shared lock, which succeeds only if no guard holds the exclusive one. Closing the file releases it.
	if err := unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB); err == nil {
		return 0
	}

	// The errors are ignored, because either one leaves pid at 0.
	const maxPidBytes = 20
	text, _ := io.ReadAll(io.LimitReader(file, maxPidBytes))
	pid, _ := strconv.Atoi(string(text))
	return pid
}

func lockFile(dir string) string { return filepath.Join(dir, "lock") }
