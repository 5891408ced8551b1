package hosts

import (
	"fmt"
	"os"
	"path/filepath"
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

	start := time.Now()
	for !isStopped(pid) {
		if time.Since(start) > threadStopTimeout {
			return fmt.Errorf("process %d still runs %s after SIGSTOP", pid, threadStopTimeout)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// isStopped reports whether all of a process's threads are in state T (stopped).
func isStopped(pid int) bool {
	statFiles, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, file := range statFiles {
		text, _ := os.ReadFile(file) // empty if the thread has just exited
		_, state, _ := strings.Cut(string(text), ") ")
		if !strings.HasPrefix(state, "T") {
			return false
		}
	}
	return true
}
