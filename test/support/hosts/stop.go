package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// threadStopTimeout is how long StopProcess waits for the threads of a process.
const threadStopTimeout = 20 * time.Second

// StopProcess sends SIGSTOP to a process and returns once each thread of the process has
// stopped: on a busy host some threads run on for a while after the signal. The caller
// lets the process run again with SIGCONT.
func StopProcess(pid int) error {
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		return fmt.Errorf("stop process %d: %w", pid, err)
	}
	for start := time.Now(); !isStopped(pid); time.Sleep(time.Millisecond) {
		if time.Since(start) > threadStopTimeout {
			return fmt.Errorf("process %d still runs %s after SIGSTOP", pid, threadStopTimeout)
		}
	}
	return nil
}

func isStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	return !slices.ContainsFunc(threads, func(stat string) bool {
		text, _ := os.ReadFile(stat) // empty when the thread has just ended
		_, state, _ := strings.Cut(string(text), ") ")
		return !strings.HasPrefix(state, "T")
	})
}
