package diagnose

import "golang.org/x/sys/unix"

// Exit codes for a command that can't be started.
const (
	ExitCannotRun  = 126
	ExitNotFound   = 127
	exitRuncFailed = 255 // runc couldn't execute the program
)

// ShellCode returns the exit code that a shell would report for status. For a process that was killed by a signal,
// that's 128 plus the signal number.
func ShellCode(status unix.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
