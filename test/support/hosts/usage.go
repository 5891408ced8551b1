package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Usage is the CPU time that a berthd has used since it started, and the memory that it uses now.
type Usage struct {
	PID       int // 0 if berthd isn't running
	CPU       time.Duration
	MemoryMiB int // resident set size, including the pages of the executable
}

// clockTick is the unit of CPU times in /proc.
const clockTick = 10 * time.Millisecond

// Field numbers in /proc/PID/stat, from proc_pid_stat(5).
const (
	statState      = 3 // the first field after the process's name
	statUserTime   = 14
	statSystemTime = 15
	statRSS        = 24 // in pages
)

// Usage returns the resource usage of the host's berthd, as reported by the kernel.
func (h *Host) Usage() Usage {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.isRunning() {
		return Usage{}
	}

	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.cmd.Process.Pid)) // empty if the process has just exited
	_, after, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(after)
	if len(fields) == 0 {
		return Usage{}
	}

	// field returns the value with the given field number. fields[0] is field number statState.
	field := func(number int) int {
		value, _ := strconv.Atoi(fields[number-statState]) // always a number
		return value
	}

	return Usage{
		PID:       h.cmd.Process.Pid,
		CPU:       time.Duration(field(statUserTime)+field(statSystemTime)) * clockTick,
		MemoryMiB: (field(statRSS) * os.Getpagesize()) >> 20,
	}
}

// KillContainerd sends SIGKILL to the host's containerd, and reports whether it was running. The containers keep
// running.
func (h *Host) KillContainerd() (wasRunning bool) {
	pids := processes(func(dir string) bool {
		line, _ := os.ReadFile(dir + "/cmdline") // empty if the process has just exited
		program, args, _ := strings.Cut(string(line), "\x00")
		return filepath.Base(program) == "containerd" && strings.Contains(args, h.Data()+"/")
	})

	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails if the process has just exited
	}
	return len(pids) > 0
}
