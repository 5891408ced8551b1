package devices

import (
	"fmt"
	"os"
	"strings"
)

// Process describes a process on the host.
type Process struct {
	Command string
	Cgroup  string // content of /proc/PID/cgroup
}

// readProcess reads a process from /proc, and reports whether it exists.
func readProcess(pid int) (Process, bool) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	cgroup, err := os.ReadFile(dir + "cgroup")
	if err != nil {
		return Process{}, false
	}
	command, err := os.ReadFile(dir + "comm")
	return Process{Command: strings.TrimSpace(string(command)), Cgroup: string(cgroup)}, err == nil
}
