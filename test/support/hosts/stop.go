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

// threadStopTimeout is how long StopProcess waits for a process's threads to stop.
const threadStopTimeout = 20 * time.Second

// StopProcess sends SIGSTOP to a process and waits until all of its threads have stopped. On a busy machine, some
// threads keep running for a while after the signal. Send SIGCONT to resume the process.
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

// isStopped reports whether all of a process's threads are in state T (stopped).
func isStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	return !slices.ContainsFunc(threads, func(stat string) bool {
		text, _ := os.ReadFile(stat) // empty when the thread has just ended
		_, state, _ := strings.Cut(string(text), ") ")
		return !strings.HasPrefix(state, "T")
	})
}
