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

// Usage is the processor time of a berthd since its start, and its present memory.
type Usage struct {
	PID       int // 0: berthd doesn't run
	CPU       time.Duration
	MemoryMiB int // resident at present, with the pages of the program's file
}

// clockTick is the unit of processor times in /proc.
const clockTick = 10 * time.Millisecond

// Usage returns the usage of the host's berthd, as the kernel counts.
func (h *Host) Usage() Usage {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.isRunning() {
		return Usage{}
	}

	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.cmd.Process.Pid)) // empty if the process has just ended
	_, after, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(after)
	if len(fields) == 0 {
		return Usage{}
	}

	// The numbers of the fields are those of proc_pid_stat(5).
	field := func(number int) int {
		value, _ := strconv.Atoi(fields[number-3]) // always a number
		return value
	}

	return Usage{
		PID:       h.cmd.Process.Pid,
		CPU:       time.Duration(field(14)+field(15)) * clockTick,
		MemoryMiB: field(24) * os.Getpagesize() >> 20,
	}
}

// KillContainerd ends the host's containerd with SIGKILL, and reports whether containerd was running. The containers
// keep running.
func (h *Host) KillContainerd() (wasRunning bool) {
	pids := processes(func(dir string) bool {
		line, _ := os.ReadFile(dir + "/cmdline") // empty if the process has just ended
		program, args, _ := strings.Cut(string(line), "\x00")
		return filepath.Base(program) == "containerd" && strings.Contains(args, h.Data()+"/")
	})
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails if the process has just ended
	}
	return len(pids) > 0
}
