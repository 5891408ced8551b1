package diagnose

import "golang.org/x/sys/unix"

// ShellCode returns the exit code that a shell shows for a process.
func ShellCode(status unix.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
